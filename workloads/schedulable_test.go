package workloads

import (
	"strings"
	"testing"

	core "k8s.io/api/core/v1"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/status/words"
	"kineshim/workloads/rules"
)

func TestManager_Schedulable(t *testing.T) {
	taint := func(key string, effect core.TaintEffect) func(*rules.Cluster) {
		return func(c *rules.Cluster) { c.Nodes[0].Spec.Taints = []core.Taint{{Key: key, Effect: effect}} }
	}
	gpu := taint("gpu", core.TaintEffectNoSchedule)
	cordon := func(c *rules.Cluster) { c.Nodes[0].Spec.Unschedulable = true }
	shutdown := func(c *rules.Cluster) { c.Nodes[0].Annotations[rules.CordonedAnnotation] = rules.ForShutdown }
	noNode := func(c *rules.Cluster) { c.Nodes = c.Nodes[1:] }
	agent := func(c *rules.Cluster) { c.Nodes = append(c.Nodes, core.Node{Status: c.Nodes[0].Status}) }
	tolerate := func(c *rules.Cluster) {
		for i, p := range c.Pods {
			if p.Spec.NodeSelector == nil {
				c.Pods[i].Spec.Tolerations = []core.Toleration{{Key: "gpu"}}
			}
		}
	}
	type changes []func(*rules.Cluster)
	simulate(t, func(w *world) {
		for name, tc := range map[string]struct {
			changes
			remedy string
		}{
			"default":                  {nil, ""},
			"cordon":                   {changes{cordon}, "kubectl uncordon node1"},
			"cordon, with an agent":    {changes{cordon, agent}, ""},
			"shutdown":                 {changes{cordon, shutdown, agent}, "wait"},
			"taint":                    {changes{gpu}, "kubectl taint node node1 gpu:NoSchedule-"},
			"taint, with an agent":     {changes{gpu, agent}, ""},
			"movable pods tolerate it": {changes{gpu, tolerate}, ""},
			"preference":               {changes{taint("gpu", core.TaintEffectPreferNoSchedule)}, ""},
			"disk pressure":            {changes{taint(core.TaintNodeDiskPressure, core.TaintEffectNoSchedule)}, "describe"},
			"no Node":                  {changes{noNode}, "restart k3s"},
			"no Node, with an agent":   {changes{noNode, agent}, ""},
		} {
			c := decode[rules.Cluster](encode(fields{"Nodes": w.list("nodes"), "Pods": w.list("pods")}))
			for _, change := range tc.changes {
				change(&c)
			}
			got := words.SayOne(standpoint{unschedulable: w.node1.process.manager.whyUnschedulable(&c)}.schedulable())
			advice := strings.Join(got.Remedy, "") + got.Escalation.IfStuck
			if (got.Status == health.OK) != (tc.remedy == "") || !strings.Contains(advice, tc.remedy) {
				w.t.Errorf("%s: %+v", name, got)
			}
		}
	})
}

func TestManager_DistrustsReadyFromEarlierBoot(t *testing.T) {
	simulate(t, func(w *world) {
		passes := func(m *machine) bool { return m.condition(healthcode.NodeUnschedulable, "node2").Status == health.OK }
		w.paused = true // so that the Node isn't marked as lost
		w.node2.kubeletDown = true
		w.node2.powerOff()
		w.node2.powerOn()
		w.run(bootTime + warmUp)
		w.require("the Node is still Ready", rules.Ready(w.node2.node))
		w.require("neither server trusts that", !passes(w.node1) && !passes(w.node2))
		w.heal()
		w.await("node2 takes pods", 2*startingEvery, func() bool { return passes(w.node2) })
	})
}
