package rules

import (
	"strconv"
	"time"

	core "k8s.io/api/core/v1"
)

const (
	// startingFor is how long a kubelet that starts may report that it isn't ready.
	startingFor = 30 * time.Second
	// ProvenAfter is how long a server must have worked before it relieves the other.
	ProvenAfter = time.Minute
	// takeOverEvery is the shortest time between two switchovers because of k3s.
	takeOverEvery = 10 * time.Minute
	// maxTakeBacks limits the exemptions from that, in case kineshim crashes whenever it is the primary.
	maxTakeBacks = 5
)

// MustRelieve reports whether k3s has failed on the other server, and works on this one. Kubernetes marks a
// Node as unknown only after about a minute, which is longer than a restart of k3s. Either may be nil.
func MustRelieve(own, other *core.Node, now time.Time) bool {
	if other == nil || !AcceptsPods(own) || now.Sub(readiness(own).LastTransitionTime.Time) < ProvenAfter {
		return false
	}
	c := readiness(other)
	return c.Status == core.ConditionUnknown ||
		c.Status == core.ConditionFalse && now.Sub(c.LastTransitionTime.Time) >= startingFor
}

// MayTakeOver limits the rate of switchovers, in both directions. A time in the future is from a wrong clock.
func (c *Cluster) MayTakeOver(now time.Time) bool {
	for i := range c.Nodes {
		if at, ok := annotatedTime(&c.Nodes[i], TookOverAnnotation); ok && now.Sub(at).Abs() < takeOverEvery {
			return false
		}
	}
	return true
}

// TakeBack reports whether a process that hasn't been the primary since it started is exempt from MayTakeOver:
// its restart may have handed the role over. count is the next value of TookBackAnnotation.
func (c *Cluster) TakeBack(own *core.Node, started time.Time) (count string, exempt bool) {
	for i := range c.Nodes {
		if at, ok := annotatedTime(&c.Nodes[i], TookOverAnnotation); ok && at.After(started) {
			return "", false
		}
	}
	used, _ := strconv.Atoi(own.Annotations[TookBackAnnotation]) // 0 without the annotation
	return strconv.Itoa(used + 1), used < maxTakeBacks
}

// Vacate returns the stateless pods of a Node that fit elsewhere. Its machine is running, so nothing is
// forced. A StatefulSet would wait for the kubelet to confirm the eviction.
func (c *Cluster) Vacate(n *core.Node) (moves []Move) {
	free := c.freeMemory()
	for _, p := range byPriority(c.podsOn(n.Name)) {
		kind, _ := c.Classify(p)
		if kind != Stateless || p.DeletionTimestamp != nil || c.workloadOf(p).Kind == "StatefulSet" || tolerates(p, n) {
			continue // the replacement of one that tolerates the Node's taints could land there again
		}
		if _, obstacle := c.place(p, free); obstacle == "" {
			moves = append(moves, Move{Pod: p})
		}
	}
	return moves
}
