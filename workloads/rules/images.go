package rules

import (
	"slices"
	"strings"

	core "k8s.io/api/core/v1"
)

// Image is one that a server needs to take over a pod.
type Image struct {
	// Name comes from a pod, and may be any text.
	Name string
	// Workload is the user with the highest priority.
	Workload Workload
	// CompressedBytes is 0 if no kubelet has reported the size.
	CompressedBytes int64
	// NeverPull means that a pod expects an imported image. In a registry, the name may be someone else's.
	NeverPull bool
}

// ImagesFor returns the images of the other server's pods that can move to the Node, by priority.
// Those that need a restore to do so come last. backedUp has the UIDs of the claims with a backup.
func (c *Cluster) ImagesFor(n *core.Node, backedUp map[string]bool) (all []Image) {
	var movable, restorable []*core.Pod
	neverPull := map[string]bool{}
	for i := range c.Pods {
		p := &c.Pods[i]
		kind, _ := c.Classify(p)
		accepted := c.runsOnOtherServer(n, p) && c.wouldAccept(n, p)
		switch {
		case accepted && kind != Pinned:
			movable = append(movable, p)
		case accepted && c.movesWithRestore(p, backedUp), c.awaitsRestore(n, p, backedUp):
			restorable = append(restorable, p)
		}

		for _, use := range imageUses(p) {
			if use.PullPolicy == core.PullNever {
				neverPull[fullImageName(use.Reference)] = true
			}
		}
	}
	for _, p := range slices.Concat(byPriority(movable), byPriority(restorable)) {
		for _, use := range imageUses(p) {
			name := fullImageName(use.Reference)
			if !slices.ContainsFunc(all, func(i Image) bool { return i.Name == name }) {
				all = append(all, Image{name, c.workloadOf(p), c.imageBytes(name), neverPull[name]})
			}
		}
	}
	return all
}

// movesWithRestore reports whether only local claims pin the pod, of which at least one has a backup.
// The others may be empty, or caches that the operator would release.
func (c *Cluster) movesWithRestore(p *core.Pod, backedUp map[string]bool) bool {
	hasBackup := func(claim LocalClaim) bool { return backedUp[claim.UID] && !claim.Excluded }
	return c.anyNode(func(n *core.Node) bool {
		return slices.ContainsFunc(c.localClaims(p, n), hasBackup) && c.pinBesidesClaims(p, n) == ""
	})
}

// awaitsRestore reports whether the pod has a claim on the other server that has asked for recovery, or
// that has a backup while that server is down. The pod needn't run: a lost one that isn't held is soon
// terminating, and its replacement has no Node.
func (c *Cluster) awaitsRestore(n *core.Node, p *core.Pod, backedUp map[string]bool) bool {
	return !finished(p) && c.anyNode(func(from *core.Node) bool {
		wanted := func(claim LocalClaim) bool {
			return !claim.Excluded && (c.asksForRecovery(claim.Ref) || (backedUp[claim.UID] && !Ready(from)))
		}
		return isOtherServer(from, n) && slices.ContainsFunc(c.localClaims(p, from), wanted) &&
			c.pinBesidesClaims(p, from) == "" && c.wouldAccept(n, p)
	})
}

func isOtherServer(other, n *core.Node) bool {
	return other.Name != n.Name && other.Annotations[ServerAnnotation] != ""
}

// runsOnOtherServer is false for a pod that has never started.
func (c *Cluster) runsOnOtherServer(n *core.Node, p *core.Pod) bool {
	placed := c.anyNode(func(from *core.Node) bool { return from.Name == p.Spec.NodeName && isOtherServer(from, n) })
	return placed && p.Status.Phase == core.PodRunning && p.DeletionTimestamp == nil
}

// wouldAccept ignores Kubernetes' own taints, which are temporary.
func (c *Cluster) wouldAccept(n *core.Node, p *core.Pod) bool {
	healthy := *n
	healthy.Spec.Taints = slices.DeleteFunc(slices.Clone(n.Spec.Taints), func(t core.Taint) bool {
		return strings.HasPrefix(t.Key, "node.kubernetes.io/")
	})
	return slices.Contains(c.destinations(p), n) && tolerates(p, &healthy)
}

// needsIdleImage reports whether the pod has an image that no pod on the Node uses. The kubelet deletes
// only those.
func (c *Cluster) needsIdleImage(p *core.Pod, n *core.Node) bool {
	inUse := map[string]bool{}
	for _, user := range c.podsOn(n.Name) {
		for _, use := range imageUses(user) {
			inUse[fullImageName(use.Reference)] = true
		}
	}
	return slices.ContainsFunc(imageUses(p), func(use core.ImageVolumeSource) bool {
		return !inUse[fullImageName(use.Reference)]
	})
}

func imageUses(p *core.Pod) (uses []core.ImageVolumeSource) {
	for _, container := range slices.Concat(p.Spec.InitContainers, p.Spec.Containers) {
		uses = append(uses, core.ImageVolumeSource{Reference: container.Image, PullPolicy: container.ImagePullPolicy})
	}
	for _, v := range p.Spec.Volumes {
		if v.Image != nil {
			uses = append(uses, *v.Image)
		}
	}
	return uses
}

func (c *Cluster) imageBytes(name string) int64 {
	for _, n := range c.Nodes {
		for _, image := range n.Status.Images {
			if slices.Contains(image.Names, name) {
				return image.SizeBytes
			}
		}
	}
	return 0
}
