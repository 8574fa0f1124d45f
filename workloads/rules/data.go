package rules

import (
	"fmt"
	"slices"

	core "k8s.io/api/core/v1"
)

// Availability says whether a pod would find its data on another node. A greater one is worse.
type Availability int

const (
	NoData Availability = iota
	Available
	Unknown
	Unavailable
)

func (a Availability) String() string {
	return [...]string{"none", "available", "unknown", "unavailable"}[a]
}

// Data is the fate of a pod's persistent volumes if its node fails.
type Data struct {
	Availability Availability
	Why          string
}

// nfsDriver is csi-driver-nfs.
const nfsDriver = "nfs.csi.k8s.io"

// dataOf returns the worst of the pod's volumes.
func (c *Cluster) dataOf(p *core.Pod) (worst Data) {
	for _, v := range p.Spec.Volumes {
		if d := c.dataIn(p, v); d.Availability > worst.Availability {
			worst = d
		}
	}
	return worst
}

// losesVolume reports whether a volume couldn't be mounted elsewhere. A hostPath can, with that node's files.
func (c *Cluster) losesVolume(p *core.Pod) bool {
	return slices.ContainsFunc(p.Spec.Volumes, func(v core.Volume) bool {
		return v.HostPath == nil && c.dataIn(p, v).Availability == Unavailable
	})
}

func (c *Cluster) dataIn(p *core.Pod, v core.Volume) Data {
	node := p.Spec.NodeName
	data := func(a Availability, format string, args ...any) Data { return Data{a, fmt.Sprintf(format, args...)} }
	others := slices.DeleteFunc(c.destinations(p), func(n *core.Node) bool { return n.Name == node })
	claim, volume := c.volumeOf(p, v)
	switch server := nfsServer(v, volume); {
	case v.HostPath != nil && holdsData(p, v):
		return data(Unavailable, "hostPath %s is on %s", v.HostPath.Path, node)
	case volume != nil && !reachableFrom(volume, others):
		return data(Unavailable, "volume %s is on %s", claim, node)
	case server != "" &&
		slices.ContainsFunc(c.Nodes, func(n core.Node) bool { return n.Name == node && hasAddress(&n, server) }):
		return data(Unavailable, "%s is its NFS server", node)
	case server != "":
		return data(Available, "while the NFS server %s is up", server)
	case volume != nil && isLonghorn(volume) && !c.ReplicasKnown:
		return data(Unknown, "Longhorn's replicas can't be read")
	case volume != nil && isLonghorn(volume):
		if slices.ContainsFunc(c.copiesOf(volume).Usable, func(n string) bool { return n != node }) {
			return data(Available, "Longhorn has a good copy elsewhere")
		}
		return data(Unavailable, "volume %s has no good copy on another ready node", claim)
	case claim != "":
		return data(Unknown, "the copies of volume %s are not checked", claim)
	//lint:ignore SA1019 a pod may still name the removed in-tree Ceph volumes
	case v.ISCSI != nil || v.FC != nil || v.CephFS != nil || v.RBD != nil || v.CSI != nil:
		return data(Unknown, "the copies of volume %s are not checked", v.Name)
	}
	return Data{}
}

// nfsServer returns "" unless the pod's volume, or the one that it claims, is on NFS.
func nfsServer(v core.Volume, claimed *core.PersistentVolume) string {
	switch {
	case v.NFS != nil:
		return v.NFS.Server
	case v.CSI != nil && v.CSI.Driver == nfsDriver:
		return v.CSI.VolumeAttributes["server"]
	case claimed == nil:
	case claimed.Spec.NFS != nil:
		return claimed.Spec.NFS.Server
	case claimed.Spec.CSI != nil && claimed.Spec.CSI.Driver == nfsDriver:
		return claimed.Spec.CSI.VolumeAttributes["server"]
	}
	return ""
}

// secondWriter warns of a single replica that writes to a volume which admits several writers. Only a
// StatefulSet or a hold keeps Kubernetes from replacing a pod that may still be running.
func (c *Cluster) secondWriter(p *core.Pod) string {
	if w := c.workloadOf(p); w.Kind == "StatefulSet" || c.specOf(w).replicas > 1 || HeldLimits(p) != nil {
		return ""
	}
	for _, v := range p.Spec.Volumes {
		claim, volume := c.volumeOf(p, v)
		readOnly := v.NFS != nil && v.NFS.ReadOnly || claim != "" && v.PersistentVolumeClaim.ReadOnly || !mountsWritable(p, v)
		if !readOnly && (nfsServer(v, volume) != "" || claim != "" && c.isShared(p, claim)) {
			return "it may run twice, and nothing keeps both from writing to volume " + v.Name +
				": if that is unsafe, as with SQLite, use a StatefulSet"
		}
	}
	return ""
}

// uniqueName is the name under which a Node lists a CSI volume.
func uniqueName(v *core.PersistentVolume) core.UniqueVolumeName {
	return core.UniqueVolumeName("kubernetes.io/csi/" + v.Spec.CSI.Driver + "^" + v.Spec.CSI.VolumeHandle)
}

// IsAttached reports whether Kubernetes has attached the volume to the Node.
func IsAttached(n *core.Node, volume core.UniqueVolumeName) bool {
	return slices.ContainsFunc(n.Status.VolumesAttached, func(v core.AttachedVolume) bool { return v.Name == volume })
}
