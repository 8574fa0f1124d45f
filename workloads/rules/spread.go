package rules

import (
	"slices"
	"time"

	core "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
)

const (
	// settleTime is how long a returned node must be up before it gets running pods. Its network
	// plugin and proxy start after its kubelet.
	settleTime = 30 * time.Second
	// spreadTimeout is how long after that a workload may take to become ready for a move.
	spreadTimeout = 30 * time.Minute
	// startsWithin is how long a pod that is starting delays the next move.
	startsWithin = time.Minute
)

// ForeignCordonBegan reports whether a server's Node has someone else's cordon that isn't recorded yet.
func ForeignCordonBegan(n *core.Node) bool {
	recorded := n.Annotations[CordonedAnnotation] != "" || n.Annotations[ForeignCordonAnnotation] != ""
	return n.Annotations[ServerAnnotation] != "" && n.Spec.Unschedulable && !recorded
}

// ForeignCordonEnded reports whether a Node accepts pods again after someone else's cordon.
func ForeignCordonEnded(n *core.Node) bool {
	return n.Annotations[ForeignCordonAnnotation] != "" && AcceptsPods(n)
}

// Spread returns the pods of which one may move to a node with ReturnedAnnotation now, by priority.
// done means that none will follow. Only pods from before the return move, so each does at most once,
// wherever the scheduler puts its replacement.
func (c *Cluster) Spread(node *core.Node, now time.Time) (moves []Move, done bool) {
	returned, ok := annotatedTime(node, ReturnedAnnotation)
	switch age := now.Sub(returned); {
	case !ok || age > settleTime+spreadTimeout:
		return nil, true
	case age < settleTime || !AcceptsPods(node):
		return nil, false
	}
	done = true
	var ready []*core.Pod
	for w, pods := range c.indexed().siblings {
		// During a rollout, an old pod on the node hides that all new ones are elsewhere.
		replicas := c.specOf(w).replicas
		if replicas > 1 && len(pods) > replicas && slices.ContainsFunc(pods, wantsSpread) {
			done = false
		}

		p := c.surplus(pods, node, returned.Add(settleTime/2)) // the margin is for the servers' clocks
		if p == nil {
			continue
		}
		done = false

		here, elsewhere := c.serving(w, node.Name)
		if here+elsewhere >= max(len(pods), replicas) && tolerates(p, node) {
			ready = append(ready, p)
		}
	}
	if slices.ContainsFunc(c.podsOn(node.Name), func(p *core.Pod) bool {
		return wantsSpread(p) && !PodReady(p) && now.Sub(p.CreationTimestamp.Time) < startsWithin
	}) {
		return nil, done
	}
	for _, p := range byPriority(ready) {
		moves = append(moves, Move{Pod: p, Covered: true})
	}
	return moves, done
}

// surplus returns a pod that asks to be spread, on a node that has at least two more of its
// workload than the returned one; nil if there is none.
func (c *Cluster) surplus(pods []*core.Pod, returned *core.Node, before time.Time) *core.Pod {
	count := map[string]int{}
	for _, p := range pods {
		if p.DeletionTimestamp == nil {
			count[p.Spec.NodeName]++
		}
	}
	for _, p := range pods {
		if p.Spec.NodeName == "" || p.DeletionTimestamp != nil || !p.CreationTimestamp.Time.Before(before) ||
			count[p.Spec.NodeName] < count[returned.Name]+2 || !wantsSpread(p) {
			continue
		}
		if kind, _ := c.Classify(p); kind == Stateless && slices.Contains(c.destinations(p), returned) {
			return p
		}
	}
	return nil
}

// wantsSpread reports whether the pod asks not to share a node with its own replicas.
func wantsSpread(p *core.Pod) bool {
	apart := func(topologyKey string, s *metav1.LabelSelector) bool {
		selector, err := metav1.LabelSelectorAsSelector(s)
		return topologyKey == core.LabelHostname && err == nil && selector.Matches(labels.Set(p.Labels))
	}
	for _, c := range p.Spec.TopologySpreadConstraints {
		if apart(c.TopologyKey, c.LabelSelector) {
			return true
		}
	}
	a := p.Spec.Affinity
	return a != nil && a.PodAntiAffinity != nil && slices.ContainsFunc(
		a.PodAntiAffinity.PreferredDuringSchedulingIgnoredDuringExecution, func(t core.WeightedPodAffinityTerm) bool {
			return apart(t.PodAffinityTerm.TopologyKey, t.PodAffinityTerm.LabelSelector)
		})
}
