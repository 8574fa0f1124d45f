package rules

import (
	"slices"
	"strings"

	core "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	longhornDriver = "driver.longhorn.io"
	// driversAnnotation is the kubelet's list of a Node's CSI drivers.
	driversAnnotation = "csi.volume.kubernetes.io/nodeid"
)

// Replica is one copy of a Longhorn volume.
type Replica struct {
	Metadata struct{ DeletionTimestamp *metav1.Time }
	Spec     struct{ VolumeName, NodeID, HealthyAt, FailedAt string }
}

// good is Longhorn's own test. A volume's robustness is no use: with the default of three replicas, it is
// always degraded.
func (r *Replica) good() bool {
	return r.Spec.HealthyAt != "" && r.Spec.FailedAt == "" && r.Metadata.DeletionTimestamp == nil
}

// UsesLonghorn reports whether the snapshot needs Volumes and Replicas.
func (c *Cluster) UsesLonghorn() bool {
	return slices.ContainsFunc(c.Nodes, func(n core.Node) bool {
		return strings.Contains(n.Annotations[driversAnnotation], `"`+longhornDriver+`"`)
	}) || slices.ContainsFunc(c.Volumes, func(v core.PersistentVolume) bool { return isLonghorn(&v) })
}

func isLonghorn(v *core.PersistentVolume) bool {
	return v.Spec.CSI != nil && v.Spec.CSI.Driver == longhornDriver
}

// Copies says where a Longhorn volume's data is.
type Copies struct {
	// Volume is its claim, or else its own name.
	Volume string
	// Good are the nodes that have a good copy, and Usable those of them that are ready.
	Good, Usable []string
	// Rebuilds means that Longhorn replaces a missing copy by itself: the volume is attached, and has asked
	// for several.
	Rebuilds bool
}

// onlyOn reports whether the volume is unavailable without the node, which has a good copy.
func (v Copies) onlyOn(node string) bool {
	return slices.Contains(v.Good, node) && !slices.ContainsFunc(v.Usable, func(n string) bool { return n != node })
}

func (c *Cluster) copiesOf(v *core.PersistentVolume) Copies {
	x := c.indexed()
	if x.replicas == nil {
		x.replicas = map[string][]*Replica{}
		for i, r := range c.Replicas {
			x.replicas[r.Spec.VolumeName] = append(x.replicas[r.Spec.VolumeName], &c.Replicas[i])
		}
	}
	copies, replicas := Copies{Volume: v.Name}, x.replicas[v.Spec.CSI.VolumeHandle]
	if claim := v.Spec.ClaimRef; claim != nil {
		copies.Volume = claim.Namespace + "/" + claim.Name
	}
	wanted := v.Spec.CSI.VolumeAttributes["numberOfReplicas"] // as of the volume's creation
	several := len(replicas) > 1 || wanted != "" && wanted != "1"
	for i, n := range c.Nodes {
		copies.Rebuilds = copies.Rebuilds || several && IsAttached(&n, uniqueName(v))
		if slices.ContainsFunc(replicas, func(r *Replica) bool { return r.good() && r.Spec.NodeID == n.Name }) {
			if copies.Good = append(copies.Good, n.Name); Ready(&c.Nodes[i]) {
				copies.Usable = append(copies.Usable, n.Name)
			}
		}
	}
	return copies
}

// OnlyOn returns the Longhorn volumes that have no usable copy except on the node.
func (c *Cluster) OnlyOn(node string) (rebuilding, others []string) {
	for i := range c.Volumes {
		if !isLonghorn(&c.Volumes[i]) {
			continue
		}
		switch v := c.copiesOf(&c.Volumes[i]); {
		case !v.onlyOn(node):
		case v.Rebuilds:
			rebuilding = append(rebuilding, v.Volume)
		default:
			others = append(others, v.Volume)
		}
	}
	return rebuilding, others
}
