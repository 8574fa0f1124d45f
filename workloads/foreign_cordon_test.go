package workloads

import (
	"slices"
	"testing"
	"time"

	core "k8s.io/api/core/v1"
)

// setCordon is kubectl cordon or uncordon.
func (m *machine) setCordon(on bool) {
	m.w.logf("kubectl sets unschedulable=%v on %s", on, m.name)
	m.node.Spec.Unschedulable = on
	m.w.touch(m.node)
}

// kubectlDrain cordons the Node and replaces its pods of web. A rollout during a cordon does the same.
func (m *machine) kubectlDrain() {
	m.setCordon(true)
	m.w.pods = slices.DeleteFunc(m.w.pods, func(p *pod) bool { return p.app == web && p.Spec.NodeName == m.name })
	m.w.await("web runs on the other server", 3*tickEvery, func() bool { return m.other().runs(web) == web.replicas })
}

// upgradeK3s lets the server's own kineshim see nothing of the cordon.
func (m *machine) upgradeK3s() {
	m.k3sDown = true
	m.kubectlDrain()
	m.w.run(2 * idleEvery)
	m.k3sDown = false
	m.setCordon(false)
}

func foreignDrain(w *world) {
	w.awaitRecovery() // the registration of a Node starts spreading too
	w.node2.kubectlDrain()
	w.run(2 * idleEvery)
	w.node2.setCordon(false)
	w.awaitRecovery()
}

func TestManager_SpreadsAfterForeignCordon(t *testing.T) {
	for name, scenario := range map[string]func(*world){
		"upgrade, primary first": func(w *world) {
			w.node1.upgradeK3s()
			w.node2.upgradeK3s()
		},
		"upgrade, standby first": func(w *world) {
			w.node2.upgradeK3s()
			w.node1.upgradeK3s()
		},
		"uncordoned while no kineshim runs": func(w *world) {
			w.node2.kubectlDrain()
			w.run(2 * idleEvery)
			w.node1.kill()
			w.node2.kill()
			w.node2.setCordon(false)
		},
		"a cordon that outlasts the limit for spreading": func(w *world) {
			w.node2.kubectlDrain()
			w.run(35 * time.Minute)
			w.require("the cordon stays", w.node2.node.Spec.Unschedulable)
			w.node2.setCordon(false)
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				w.awaitRecovery() // the registration of a Node starts spreading too
				scenario(w)
				w.awaitRecovery()
			})
		})
	}
}

// In each case a cordon has ended, but moving a replica is useless or forbidden.
func TestManager_NeedlessSpreadingIsHarmless(t *testing.T) {
	for name, tc := range map[string]struct {
		then      func(*world)
		evictions int
	}{
		"cordoned again":    {then: func(w *world) { w.node2.setCordon(true) }},
		"paused":            {then: func(w *world) { w.paused = true }},
		"disruption budget": {then: func(w *world) { w.budgetExhausted = true }},
		"tainted": {then: func(w *world) {
			w.node2.node.Spec.Taints = []core.Taint{{Key: "gpu", Effect: core.TaintEffectNoSchedule}}
		}},
		"already spread": {then: func(w *world) {
			w.removePod(w.pods[slices.IndexFunc(w.pods, func(p *pod) bool { return p.app == web })])
		}},
		"the replacement crashes": {then: func(w *world) { w.podsCrash = true }, evictions: 1},
		"the scheduler prefers the other Node": {evictions: web.replicas, then: func(w *world) {
			w.node2.node.Spec.Taints = []core.Taint{{Key: "gpu", Effect: core.TaintEffectPreferNoSchedule}}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				w.awaitRecovery()
				w.node2.kubectlDrain()
				w.run(2 * idleEvery)
				w.node2.setCordon(false)
				w.run(2 * idleEvery)
				tc.then(w)

				evicted := map[*pod]bool{}
				w.afterTick = func() {
					for _, p := range w.pods {
						if p.DeletionTimestamp != nil {
							evicted[p] = true
						}
					}
					serves := func(p *pod) bool { return p.app == web && time.Since(p.servedAt) <= tickEvery }
					w.require("web has an endpoint", w.countPods(serves) > 0)
				}
				w.run(3 * time.Minute)

				if len(evicted) != tc.evictions {
					w.t.Errorf("got %d evictions, want %d", len(evicted), tc.evictions)
				}
			})
		})
	}
}
