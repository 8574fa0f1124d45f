package rules

import (
	"cmp"
	"slices"

	core "k8s.io/api/core/v1"
)

// LocalClaim is a claim whose volume is a directory on one node.
type LocalClaim struct {
	// Ref is namespace/name.
	Ref, UID string
	// Excluded means that the operator wants no backups of it.
	Excluded bool
}

// PinnedWorkload has pods that only one node can run.
type PinnedWorkload struct {
	Workload
	// Claims are its local claims on that node.
	Claims []LocalClaim
	// OtherReason is what would still pin it if those claims moved; "" if nothing would.
	OtherReason string
	// ServesElsewhere means that it also has a ready pod on another node.
	ServesElsewhere bool
}

// PinnedTo returns the workloads that are pinned to the Node, by name, except for DaemonSets and Jobs.
func (c *Cluster) PinnedTo(n *core.Node) (all []PinnedWorkload) {
	for w, pods := range c.indexed().siblings {
		if w.Kind == "DaemonSet" || !c.shouldRun(w) {
			continue
		}

		_, elsewhere := c.serving(w, n.Name)
		found := PinnedWorkload{Workload: w, ServesElsewhere: elsewhere > 0}
		for _, p := range pods {
			if p.Spec.NodeName != n.Name && !c.requires(p, n) {
				continue
			}
			found.OtherReason = cmp.Or(found.OtherReason, c.pinBesidesClaims(p, n))
			for _, claim := range c.localClaims(p, n) {
				if !slices.Contains(found.Claims, claim) {
					found.Claims = append(found.Claims, claim)
				}
			}
		}
		if len(found.Claims) > 0 || found.OtherReason != "" {
			all = append(all, found)
		}
	}

	slices.SortFunc(all, func(a, b PinnedWorkload) int {
		return cmp.Or(cmp.Compare(a.Ref(), b.Ref()), cmp.Compare(a.Kind, b.Kind))
	})
	return all
}

// requires reports whether a claim or a selector keeps the pod from running anywhere but on the
// Node. Unlike Classify, it also works for the unscheduled replacement of an evicted pod.
func (c *Cluster) requires(p *core.Pod, n *core.Node) bool {
	if len(c.localClaims(p, n)) > 0 {
		return true
	}
	if p.Spec.NodeName != "" {
		return false
	}
	destinations := c.destinations(p)
	return len(destinations) == 1 && destinations[0].Name == n.Name
}

func (c *Cluster) localClaims(p *core.Pod, n *core.Node) (all []LocalClaim) {
	for _, v := range p.Spec.Volumes {
		if c.isLocalClaim(p, v, n) {
			ref := p.Namespace + "/" + v.PersistentVolumeClaim.ClaimName
			claim := c.indexed().claims[ref]
			all = append(all, LocalClaim{ref, string(claim.UID), ExcludedFromBackups(claim.ObjectMeta)})
		}
	}
	return all
}

func (c *Cluster) isLocalClaim(p *core.Pod, v core.Volume, n *core.Node) bool {
	name, volume := c.volumeOf(p, v)
	if volume == nil {
		// A claim is Lost in the middle of a restore, and stays so if that is interrupted. It counts
		// as the failed server's until it is bound again, so that the advice to restore remains.
		isLost := c.indexed().claims[p.Namespace+"/"+name].Status.Phase == core.ClaimLost
		runsElsewhere := p.Spec.NodeName != "" && p.Spec.NodeName != n.Name
		return isLost && !Ready(n) && !runsElsewhere
	}

	if !isNodeDirectory(volume) || !admits(volume, n) {
		return false
	}
	return len(c.machines(func(other *core.Node) bool { return admits(volume, other) })) == 1
}

func isNodeDirectory(v *core.PersistentVolume) bool {
	return (v.Spec.HostPath != nil || v.Spec.Local != nil) && hasAffinity(v)
}

// pinBesidesClaims returns what would pin the pod to the Node without its local claims; "" if nothing.
func (c *Cluster) pinBesidesClaims(p *core.Pod, n *core.Node) string {
	without := *p
	without.Spec.NodeName = n.Name
	without.Spec.Volumes = slices.DeleteFunc(slices.Clone(p.Spec.Volumes), func(v core.Volume) bool {
		return c.isLocalClaim(p, v, n)
	})

	if kind, why := c.Classify(&without); kind == Pinned {
		return why
	}
	return ""
}
