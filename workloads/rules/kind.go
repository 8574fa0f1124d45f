package rules

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"
)

// Kind says when a pod may be started on another node.
type Kind string

const (
	// Stateless pods may run twice, so they move as soon as their machine is silent.
	Stateless Kind = "stateless"
	// Exclusive pods must never run twice, so they move only with proof that they have stopped.
	Exclusive Kind = "exclusive"
	// Pinned pods can't run elsewhere, and are never deleted.
	Pinned Kind = "pinned"
)

// KindAnnotation on a pod overrides its kind.
const KindAnnotation = "kineshim/kind"

// Workload is the object that a pod belongs to, or the pod itself.
type Workload struct{ Kind, Namespace, Name string }

func (w Workload) String() string { return fmt.Sprintf("%s %s/%s", w.Kind, w.Namespace, w.Name) }

func (c *Cluster) workloadOf(p *core.Pod) Workload {
	owner := metav1.GetControllerOf(p)
	if owner == nil || owner.Kind == "Node" { // a static pod's mirror
		return Workload{"Pod", p.Namespace, p.Name}
	}
	// A Deployment names its ReplicaSets after itself.
	name, hashed := strings.CutSuffix(owner.Name, "-"+p.Labels[apps.DefaultDeploymentUniqueLabelKey])
	if owner.Kind == "ReplicaSet" && hashed && c.indexed().deployments[p.Namespace+"/"+name] != nil {
		return Workload{"Deployment", p.Namespace, name}
	}
	return Workload{owner.Kind, p.Namespace, owner.Name}
}

// spec is what a workload's owner has asked for, as far as it is known.
type spec struct {
	replicas int
	recreate bool
	nodeName string
}

func (c *Cluster) specOf(w Workload) spec {
	x, key := c.indexed(), w.Namespace+"/"+w.Name
	if d := x.deployments[key]; w.Kind == "Deployment" && d != nil && d.Spec.Replicas != nil {
		return spec{int(*d.Spec.Replicas), d.Spec.Strategy.Type == apps.RecreateDeploymentStrategyType,
			d.Spec.Template.Spec.NodeName}
	}
	if s := x.statefulSets[key]; w.Kind == "StatefulSet" && s != nil && s.Spec.Replicas != nil {
		return spec{replicas: int(*s.Spec.Replicas), nodeName: s.Spec.Template.Spec.NodeName}
	}
	return spec{replicas: len(x.siblings[w])}
}

// Classify returns a pod's kind, and the reason unless it is simply stateless.
func (c *Cluster) Classify(p *core.Pod) (Kind, string) {
	w := c.workloadOf(p)
	switch w.Kind { // nothing would replace these, whatever an annotation says
	case "Pod":
		return Pinned, "it has no controller"
	case "DaemonSet":
		return Pinned, "it runs on each node"
	}
	if value, ok := p.Annotations[KindAnnotation]; ok {
		if kind := Kind(strings.ToLower(strings.TrimSpace(value))); kind == Stateless || kind == Exclusive || kind == Pinned {
			return kind, "annotation " + KindAnnotation
		}
		return Pinned, fmt.Sprintf("annotation %s is %q: use %s, %s or %s",
			KindAnnotation, value, Stateless, Exclusive, Pinned)
	}
	if why := c.pinnedBecause(p, w); why != "" {
		return Pinned, why
	}
	if why := c.exclusiveBecause(p, w); why != "" {
		return Exclusive, why
	}
	return Stateless, ""
}

// knownControllers replace a deleted pod. An operator may handle a lost node in its own way.
var knownControllers = []string{"Deployment", "ReplicaSet", "ReplicationController", "StatefulSet", "Job"}

func (c *Cluster) pinnedBecause(p *core.Pod, w Workload) string {
	if !slices.Contains(knownControllers, w.Kind) {
		return "its " + w.Kind + " manages it"
	}
	others := slices.DeleteFunc(c.destinations(p), func(n *core.Node) bool { return n.Name == p.Spec.NodeName })
	for _, v := range p.Spec.Volumes {
		if claim, volume := c.volumeOf(p, v); volume != nil && !reachableFrom(volume, others) {
			return "local volume " + claim
		}
		if v.HostPath != nil && holdsData(p, v) {
			return "hostPath " + v.HostPath.Path
		}
	}
	switch {
	case c.specOf(w).nodeName != "":
		return "nodeName"
	case len(others) == 0:
		return "no other node matches its selector"
	case toleratesForever(p):
		return "it tolerates an unreachable node forever"
	}
	return ""
}

func (c *Cluster) exclusiveBecause(p *core.Pod, w Workload) string {
	for _, v := range p.Spec.Volumes {
		if claim, _ := c.volumeOf(p, v); claim != "" && !c.isShared(p, claim) {
			return "ReadWriteOnce volume " + claim
		}
		if v.ISCSI != nil && !v.ISCSI.ReadOnly || v.FC != nil && !v.FC.ReadOnly {
			return "block volume " + v.Name
		}
	}
	switch {
	case w.Kind == "StatefulSet", w.Kind == "Job":
		return w.Kind
	case c.specOf(w).recreate:
		return "strategy Recreate"
	}
	return ""
}

// isShared is false for a claim that is missing from the snapshot.
func (c *Cluster) isShared(p *core.Pod, claim string) bool {
	return c.indexed().shared[p.Namespace+"/"+claim]
}

// volumeOf returns the claim that outlives the pod, if v is one, and its volume, if it is bound.
func (c *Cluster) volumeOf(p *core.Pod, v core.Volume) (claim string, volume *core.PersistentVolume) {
	if v.PersistentVolumeClaim == nil {
		return "", nil
	}
	claim = v.PersistentVolumeClaim.ClaimName
	return claim, c.indexed().volumes[p.Namespace+"/"+claim]
}

// destinations returns the nodes that match the pod's node selector and required affinity.
func (c *Cluster) destinations(p *core.Pod) (nodes []*core.Node) {
	required := nodeaffinity.GetRequiredNodeAffinity(p)
	for i := range c.Nodes {
		if ok, _ := required.Match(&c.Nodes[i]); ok { // an invalid selector matches nothing
			nodes = append(nodes, &c.Nodes[i])
		}
	}
	return nodes
}

func reachableFrom(v *core.PersistentVolume, nodes []*core.Node) bool {
	if v.Spec.HostPath != nil || v.Spec.Local != nil {
		return false
	}
	return !hasAffinity(v) || slices.ContainsFunc(nodes, func(n *core.Node) bool { return admits(v, n) })
}

func hasAffinity(v *core.PersistentVolume) bool {
	return v.Spec.NodeAffinity != nil && v.Spec.NodeAffinity.Required != nil
}

// admits needs a volume that has an affinity. An invalid one matches nothing.
func admits(v *core.PersistentVolume, n *core.Node) bool {
	ok, _ := nodeaffinity.NewLazyErrorNodeSelector(v.Spec.NodeAffinity.Required).Match(n)
	return ok
}

// pluginSockets matches the directories in which a CSI driver and its sidecars meet.
var pluginSockets = regexp.MustCompile(`/kubelet/plugins(_registry)?(/|$)`)

// holdsData reports whether the pod may keep files in a hostPath volume. Elsewhere it would start
// without them.
func holdsData(p *core.Pod, v core.Volume) bool {
	if t := v.HostPath.Type; t != nil && *t == core.HostPathSocket || v.HostPath.Path == "/etc/localtime" ||
		pluginSockets.MatchString(path.Clean(v.HostPath.Path)) {
		return false
	}
	return mountsWritable(p, v)
}

func mountsWritable(p *core.Pod, v core.Volume) bool {
	return slices.ContainsFunc(slices.Concat(p.Spec.InitContainers, p.Spec.Containers), func(c core.Container) bool {
		return slices.ContainsFunc(c.VolumeMounts, func(m core.VolumeMount) bool { return m.Name == v.Name && !m.ReadOnly })
	})
}

func staysWhenUnreachable(t core.Toleration) bool {
	return (t.Key == core.TaintNodeUnreachable || t.Key == "" && t.Operator == core.TolerationOpExists) &&
		(t.Effect == core.TaintEffectNoExecute || t.Effect == "") && t.TolerationSeconds == nil
}
