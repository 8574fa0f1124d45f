package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	core "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"

	"kineshim/internal/fsutil"
	"kineshim/volumes"
	"kineshim/workloads/kube"
	"kineshim/workloads/rules"
)

// checkStart looks for what would keep an application's pods from starting on this server. That
// refuses a new move, which would stop a working application, and a new recovery. Otherwise it is a note.
func (r Restorer) checkStart(ctx context.Context, p *Plan, app Application) error {
	app = app.unbound()
	mustStart := p.Operation == volumes.Move || p.Recovery != nil
	refuses := mustStart && !slices.ContainsFunc(app, (*Item).interrupted)

	for _, pod := range p.podsOf(app) {
		nodeName, err := r.templateNodeName(ctx, pod)
		if err != nil {
			return err
		}

		if obstacle := cmp.Or(p.obstacle(pod, nodeName), p.lackingOnHost(pod)); obstacle != "" {
			text := fmt.Sprintf("pod %s/%s can't start on %s until %s", pod.Namespace, pod.Name, p.node.Name, obstacle)
			if refuses {
				return &ApplicationError{app, errors.New(text)}
			}
			p.note("%s", text)
		}

		for _, v := range pod.Spec.Volumes {
			if v.HostPath != nil && pod.Spec.NodeName != p.node.Name {
				p.note("pod %s also uses the hostPath %s, whose files stay behind", pod.Name, v.HostPath.Path)
			}
		}
	}

	for _, other := range p.otherClaims(app) { // only a release leaves any behind
		if other.Server != p.node.Name {
			p.note("its pods also need %s, which is on %s: restore, move or release that too", other.Ref(), other.Server)
		}
	}
	return nil
}

// templateNodeName returns the node that the pod's controller names for its replacement, if any.
func (r Restorer) templateNodeName(ctx context.Context, pod core.Pod) (string, error) {
	owner := metav1.GetControllerOf(&pod)
	if owner == nil || owner.APIVersion != "apps/v1" {
		return "", nil
	}

	type controller struct {
		Spec struct{ Template core.PodTemplateSpec }
	}
	resource := kube.Resource{API: "/apis/apps/v1", Plural: strings.ToLower(owner.Kind) + "s"}
	c, err := kube.Get[controller](ctx, r.Kube, resource.In(pod.Namespace), owner.Name)
	if err != nil {
		return "", ignoreNotFound(err)
	}
	return c.Spec.Template.Spec.NodeName, nil
}

// obstacle returns what must change before a pod can be scheduled here; "" if nothing is known.
func (c cluster) obstacle(pod core.Pod, templateNodeName string) string {
	selected, _ := nodeaffinity.GetRequiredNodeAffinity(&pod).Match(&c.node) // an invalid one matches nothing
	switch {
	case c.node.Spec.Unschedulable:
		return "that server's cordon or maintenance ends"
	case !rules.Ready(&c.node):
		return "that Node is Ready"
	case templateNodeName != "" && templateNodeName != c.node.Name:
		return "you remove nodeName from its template"
	case !selected:
		return "its node selector or affinity allows that"
	case !rules.Tolerates(&pod, &c.node):
		return "it tolerates that Node's taints"
	}

	for _, other := range c.pods {
		if other.Spec.NodeName == c.node.Name && other.UID != pod.UID && c.avoids(pod, other) {
			return "its anti-affinity allows it beside pod " + other.Name
		}
	}
	return ""
}

// lackingOnHost is like obstacle, for the paths and devices that a pod expects of this machine.
func (c cluster) lackingOnHost(pod core.Pod) string {
	if pod.Spec.NodeName == c.node.Name {
		return ""
	}

	for _, v := range pod.Spec.Volumes {
		if v.HostPath == nil {
			continue
		}
		if err := checkHostPath(v.HostPath); err != nil {
			return fmt.Sprintf("that server has its hostPath %s (%v)", v.HostPath.Path, err)
		}
	}

	// A device plugin's resource has a domain, and is always among the limits.
	for _, container := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
		for name, wanted := range container.Resources.Limits {
			if strings.Contains(string(name), "/") && wanted.Cmp(c.node.Status.Allocatable[name]) > 0 {
				return fmt.Sprintf("that Node offers %s of the device %s", &wanted, name)
			}
		}
	}
	return ""
}

var hostPathModes = map[core.HostPathType]fs.FileMode{
	core.HostPathDirectory: fs.ModeDir, core.HostPathDirectoryOrCreate: fs.ModeDir,
	core.HostPathFile: 0, core.HostPathFileOrCreate: 0, core.HostPathSocket: fs.ModeSocket,
	core.HostPathBlockDev: fs.ModeDevice, core.HostPathCharDev: fs.ModeDevice | fs.ModeCharDevice,
}

// checkHostPath also requires a path that would be created, because the pod would find it empty.
func checkHostPath(source *core.HostPathVolumeSource) error {
	info, err := fsutil.Within(fsutil.ExternalTimeout, "stat", source.Path, os.Stat)
	if errors.Is(err, fs.ErrNotExist) {
		return errors.New("it is missing")
	}
	if err != nil || source.Type == nil {
		return err
	}

	if want, checked := hostPathModes[*source.Type]; checked && info.Mode().Type() != want {
		return fmt.Errorf("its type isn't %s", *source.Type)
	}
	return nil
}

// avoids reports whether a pod must not share this server with another pod of its own namespace, as
// the replicas of a database often require.
func (c cluster) avoids(pod, other core.Pod) bool {
	affinity := pod.Spec.Affinity
	if affinity == nil || affinity.PodAntiAffinity == nil || pod.Namespace != other.Namespace {
		return false
	}

	for _, term := range affinity.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution {
		_, hasTopology := c.node.Labels[term.TopologyKey]
		defaultNamespace := len(term.Namespaces) == 0 && term.NamespaceSelector == nil
		applies := hasTopology && (defaultNamespace || slices.Contains(term.Namespaces, other.Namespace))

		selector, err := metav1.LabelSelectorAsSelector(term.LabelSelector)
		if applies && err == nil && selector.Matches(labels.Set(other.Labels)) {
			return true
		}
	}
	return false
}

func (c cluster) podsOf(app Application) (pods []core.Pod) {
	for _, pod := range c.pods {
		refs := volumes.ClaimsOf(pod)
		if slices.ContainsFunc(app, func(it *Item) bool { return slices.Contains(refs, it.Ref()) }) {
			pods = append(pods, pod)
		}
	}
	return pods
}

// otherClaims returns the directories that the application's pods use besides those in app.
func (c cluster) otherClaims(app Application) Application {
	refs := slices.Concat(volumes.SharedByPods(c.podsOf(app))...)
	return c.all.those(func(it *Item) bool {
		return it.Path != "" && !it.ephemeral() && slices.Contains(refs, it.Ref()) && !slices.Contains(app, it)
	})
}
