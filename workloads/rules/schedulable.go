package rules

import (
	"slices"
	"strings"

	core "k8s.io/api/core/v1"
)

// FromEarlierBoot reports whether the Node's status predates its machine's boot. A Node stays Ready through a
// quick reboot.
func FromEarlierBoot(n *core.Node, bootID string) bool {
	reported := strings.ReplaceAll(n.Status.NodeInfo.BootID, "-", "") // as systemd prints it
	return reported != "" && bootID != "" && reported != bootID
}

// Tainted reports whether a pod needs a toleration to be scheduled on the Node.
func Tainted(n *core.Node) bool { return !tolerates(&core.Pod{}, n) }

// Tolerates reports whether the Node's taints allow the pod to be scheduled there.
func Tolerates(p *core.Pod, n *core.Node) bool { return tolerates(p, n) }

// HasOpenAgent reports whether a Node other than the servers' accepts any pod.
func (c *Cluster) HasOpenAgent() bool {
	return slices.ContainsFunc(c.Nodes, func(n core.Node) bool {
		return n.Annotations[ServerAnnotation] == "" && AcceptsPods(&n) && !Tainted(&n)
	})
}

// Repelled returns the movable workloads on a server that have nowhere to go, and the taints of the Node that
// keep them away.
func (c *Cluster) Repelled(server string, to *core.Node) (workloads, taints []string) {
	from := c.Server(server)
	if from == nil {
		return nil, nil
	}
	free := c.freeMemory()
	for _, p := range c.podsOn(from.Name) {
		kind, _ := c.Classify(p)
		destination, _ := c.place(p, free)
		if kind == Pinned || p.DeletionTimestamp != nil || destination != nil || !slices.Contains(c.destinations(p), to) {
			continue
		}
		for _, t := range to.Spec.Taints {
			if !tolerates(p, &core.Node{Spec: core.NodeSpec{Taints: []core.Taint{t}}}) {
				workloads = union(workloads, c.workloadOf(p).String())
				taints = union(taints, t.Key+":"+string(t.Effect))
			}
		}
	}
	return workloads, taints
}
