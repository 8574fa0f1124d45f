// Package volumes describes the volumes that are backed up, their backups, and the rules between them.
// Its subpackages do the work, as root. See DESIGN.md.
package volumes

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	core "k8s.io/api/core/v1"

	"kineshim/internal/cli/textinput"
	"kineshim/workloads/kube"
	"kineshim/workloads/rules"
)

// The annotations of a claim. They take any word for "off". AnnotationErrors reports an unknown one.
const (
	BackupAnnotation = rules.BackupAnnotation
	PauseAnnotation  = "kineshim/backup-pause"
)

// The resources that make up a volume.
var (
	Claims            = kube.Resource{API: "/api/v1", Plural: "persistentvolumeclaims"}
	PersistentVolumes = kube.Resource{API: "/api/v1", Plural: "persistentvolumes"}
)

// Claim identifies a PersistentVolumeClaim. A recreated one has another UID.
type Claim struct {
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
	UID       string `json:"uid"`
}

// Ref returns NAMESPACE/NAME.
func (c Claim) Ref() string { return c.Namespace + "/" + c.Name }

// Volume is a claim, and the directory that Kubernetes has bound it to.
type Volume struct {
	Claim
	PVC *core.PersistentVolumeClaim
	// PV is nil while the claim isn't bound.
	PV *core.PersistentVolume
	// Server is the name of a Node. It and Path are "" unless the volume is a directory on one node.
	Server, Path string
	// Uncovered says why it isn't backed up; "" if it is.
	Uncovered string
	// Inherited is its default for RecoverAnnotation. It is empty unless Inherit was called.
	Inherited rules.OptIn
	// EarlierLoss is the last known PlannedLoss, which stands in while OptInIsUnread.
	EarlierLoss time.Duration
}

// Excluded reports whether the operator wants no backups of it.
func (v Volume) Excluded() bool { return rules.ExcludedFromBackups(v.PVC.ObjectMeta) }

// Pauses reports whether its pods may be frozen.
func (v Volume) Pauses() bool { return !textinput.IsOff(v.PVC.Annotations[PauseAnnotation]) }

// List returns all claims, sorted by name.
func List(ctx context.Context, c *kube.Client) ([]Volume, error) {
	claims, err := kube.List[core.PersistentVolumeClaim](ctx, c, Claims, kube.Selector{})
	if err != nil {
		return nil, err
	}
	pvs, err := kube.List[core.PersistentVolume](ctx, c, PersistentVolumes, kube.Selector{})
	if err != nil {
		return nil, err
	}
	nodes, err := kube.List[core.Node](ctx, c, kube.Nodes, kube.Selector{})
	if err != nil {
		return nil, err
	}
	return From(claims, pvs, nodes), nil
}

// From is List for objects that have been read.
func From(claims []core.PersistentVolumeClaim, pvs []core.PersistentVolume, nodes []core.Node) (all []Volume) {
	for _, c := range claims {
		v := Volume{Claim: Claim{c.Namespace, c.Name, string(c.UID)}, PVC: &c}
		for i := range pvs {
			if ref := pvs[i].Spec.ClaimRef; pvs[i].Name == c.Spec.VolumeName && ref != nil && ref.UID == c.UID {
				v.PV = &pvs[i]
				v.Server, v.Path = Locate(v.PV, nodes)
			}
		}
		v.Uncovered = v.uncovered(nodes)
		all = append(all, v)
	}
	slices.SortFunc(all, func(a, b Volume) int { return cmp.Compare(a.Ref(), b.Ref()) })
	return all
}

func (v Volume) uncovered(nodes []core.Node) string {
	switch {
	case v.Excluded():
		return "excluded by " + BackupAnnotation
	case v.PV == nil:
		return "not bound"
	case v.Path == "":
		return "not a directory on one server"
	case slices.ContainsFunc(nodes, func(n core.Node) bool { return n.Name == v.Server && !isServer(n) }) &&
		slices.ContainsFunc(nodes, isServer):
		return "on an agent"
	}
	return ""
}

func isServer(n core.Node) bool {
	_, labeled := n.Labels["node-role.kubernetes.io/control-plane"]
	return labeled
}

// Locate returns the node and the directory of a hostPath or local PV; "" for all others. The Node need
// not exist any more.
func Locate(pv *core.PersistentVolume, nodes []core.Node) (server, path string) {
	switch s := pv.Spec; {
	case s.VolumeMode != nil && *s.VolumeMode == core.PersistentVolumeBlock:
	case s.HostPath != nil:
		path = s.HostPath.Path
	case s.Local != nil:
		path = s.Local.Path
	}
	server = pinnedTo(pv.Spec.NodeAffinity, nodes)
	if server == "" || path == "" {
		return "", ""
	}
	return server, filepath.Clean(path)
}

func pinnedTo(a *core.VolumeNodeAffinity, nodes []core.Node) string {
	if a == nil || a.Required == nil || len(a.Required.NodeSelectorTerms) != 1 {
		return ""
	}
	term := a.Required.NodeSelectorTerms[0]
	for _, r := range slices.Concat(term.MatchFields, term.MatchExpressions) {
		if r.Operator != core.NodeSelectorOpIn || len(r.Values) != 1 {
			continue
		}
		labeled := slices.DeleteFunc(slices.Clone(nodes), func(n core.Node) bool { return n.Labels[r.Key] != r.Values[0] })
		switch {
		case len(labeled) == 1:
			return labeled[0].Name
		case r.Key == core.LabelHostname || r.Key == "metadata.name":
			return r.Values[0]
		}
	}
	return ""
}

// Find returns the volume of NAMESPACE/NAME.
func Find(all []Volume, ref string) (Volume, error) {
	i := slices.IndexFunc(all, func(v Volume) bool { return v.Ref() == ref })
	if i < 0 {
		return Volume{}, fmt.Errorf("there is no claim %q: sudo shimctl volumes lists them, as NAMESPACE/CLAIM", ref)
	}
	return all[i], nil
}

// Pods returns the pods that use the claim, on any node and in any phase.
func (c Claim) Pods(ctx context.Context, client *kube.Client) ([]core.Pod, error) {
	pods, err := kube.List[core.Pod](ctx, client, kube.Pods.In(c.Namespace), kube.Selector{})
	return slices.DeleteFunc(pods, func(p core.Pod) bool { return !slices.Contains(ClaimsOf(p), c.Ref()) }), err
}
