package workloads

import (
	"fmt"
	"strings"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/workloads/rules"
)

// taintsMatter reports whether schedulable needs the pods.
func (m *Manager) taintsMatter(c *rules.Cluster) bool {
	n := c.Server(m.cfg.Self)
	return rules.AcceptsPods(n) && rules.Tainted(n) && !c.HasOpenAgent()
}

// schedulable returns whether this server could take the other one's pods. Each server reports only itself,
// because the other one can't tell whether its Node's status is from this boot.
func (m *Manager) schedulable(c *rules.Cluster) health.Condition {
	self := m.cfg.Self
	fail := func(why string) health.Condition {
		return health.Fail(healthcode.NodeUnschedulable, self, nil).Say("%s can't take pods: %s.", self, why)
	}
	returning := func(why string) health.Condition {
		return fail(why).Wait(awaitK3s(self), checkK3s(self), why)
	}
	switch n := c.Server(self); {
	case n == nil && c.HasOpenAgent():
	case n == nil:
		return fail("it has no Node").Do("on " + self + ": sudo systemctl restart k3s, without the option disable-agent")
	case rules.Ready(n) && rules.FromEarlierBoot(n, m.cfg.BootID):
		return returning("its kubelet hasn't reported since the boot")
	case !rules.Ready(n), n.Annotations[rules.CordonedAnnotation] == rules.ForMaintenance: // other checks fail
		return health.Unsure(healthcode.NodeUnschedulable, self, nil).Say("Its Node is not Ready, or in maintenance.")
	case n.Annotations[rules.CordonedAnnotation] == rules.ForShutdown:
		return returning("it is cordoned for a shutdown")
	case rules.Returned(n):
		return returning("it is still marked as lost")
	case n.Spec.Unschedulable && !c.HasOpenAgent():
		return fail("its Node is cordoned").Do("sudo k3s kubectl uncordon " + n.Name)
	case m.taintsMatter(c):
		if workloads, taints := c.Repelled(m.cfg.Other, n); len(taints) > 0 {
			return fail("its taints keep away " + named(workloads)).Do(removeTaints(n.Name, taints)...)
		}
	}
	return health.Pass(healthcode.NodeUnschedulable, self)
}

func removeTaints(node string, taints []string) (steps []string) {
	for _, taint := range taints {
		step := fmt.Sprintf("add a toleration, or run: sudo k3s kubectl taint node %s %s-", node, taint)
		// Kubernetes manages these itself.
		if strings.HasPrefix(taint, "node.kubernetes.io/") || strings.HasPrefix(taint, "node.cloudprovider.kubernetes.io/") {
			step = fmt.Sprintf("fix the cause of the taint %s: sudo k3s kubectl describe node %s", taint, node)
		}
		steps = append(steps, step)
	}
	return steps
}
