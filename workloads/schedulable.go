package workloads

import (
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/workloads/rules"
)

// taintsMatter reports whether whyUnschedulable needs the pods.
func (m *Manager) taintsMatter(c *rules.Cluster) bool {
	n := c.Server(m.cfg.Self)
	return rules.AcceptsPods(n) && rules.Tainted(n) && !c.HasOpenAgent()
}

// whyUnschedulable returns nil if this server could take the other one's pods. Each server reports only itself,
// because the other one can't tell whether its Node's status is from this boot.
func (m *Manager) whyUnschedulable(c *rules.Cluster) *observed.Unschedulable {
	n := c.Server(m.cfg.Self)
	switch {
	case n == nil && c.HasOpenAgent():
	case n == nil:
		return &observed.Unschedulable{Reason: observed.NodeMissing}
	case rules.Ready(n) && rules.FromEarlierBoot(n, m.cfg.BootID):
		return &observed.Unschedulable{Reason: observed.NodeFromEarlierBoot}
	case !rules.Ready(n), n.Annotations[rules.CordonedAnnotation] == rules.ForMaintenance:
		return &observed.Unschedulable{Reason: observed.NodeUnavailable}
	case n.Annotations[rules.CordonedAnnotation] == rules.ForShutdown:
		return &observed.Unschedulable{Reason: observed.NodeCordonedForShutdown}
	case rules.Returned(n):
		return &observed.Unschedulable{Reason: observed.NodeMarkedLost}
	case n.Spec.Unschedulable && !c.HasOpenAgent():
		return &observed.Unschedulable{Reason: observed.NodeCordoned, Node: n.Name}
	case m.taintsMatter(c):
		if workloads, taints := c.Repelled(m.cfg.Other, n); len(taints) > 0 {
			return &observed.Unschedulable{
				Reason: observed.NodeTainted, Node: n.Name, Repelled: titles(workloads), Taints: taints,
			}
		}
	}
	return nil
}

// schedulable returns the condition NodeUnschedulable of this server.
func (s standpoint) schedulable() health.Condition {
	if s.unschedulable == nil {
		return health.Pass(healthcode.NodeUnschedulable, s.self)
	}

	why := *s.unschedulable
	switch {
	case why.Reason == observed.NodeUnavailable:
		return health.Unsure(healthcode.NodeUnschedulable, s.self, why)
	case why.Reason == observed.NodeMissing && s.unitStarting:
		why.Reason = observed.NodeNotRegistered
	}
	return health.Fail(healthcode.NodeUnschedulable, s.self, why)
}

// isReturning reports whether this server will soon take pods again.
func (o observation) isReturning() bool {
	return o.unschedulable != nil && o.unschedulable.Reason.EndsByItself()
}
