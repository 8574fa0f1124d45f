package workloads

import (
	"context"
	"testing"
	"time"

	core "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"kineshim/internal/health/healthcode"
	"kineshim/workloads/rules"
)

func TestManager_TakesOverOnceFromFailedK3s(t *testing.T) {
	simulate(t, func(w *world) {
		failedK3s(w)
		w.require("node1 has taken over", w.primary == w.node1)
		w.node1.k3sDown = true
		w.run(2 * time.Minute)
		w.require("web has moved", w.node2.runs(web) == web.replicas)
		w.require("no second switchover", w.primary == w.node1)
		w.require("the outage is reported", w.node2.advises(healthcode.AddressWithoutNode, "", "promote node2"))
	})
}

func TestManager_TakesBackAfterRestart(t *testing.T) {
	simulate(t, func(w *world) {
		returned := func() bool { return w.primary == w.node2 }
		w.node1.k3sDown = true
		w.await("node2 takes over", 2*time.Minute, returned)
		w.run(tickEvery)
		w.primary = w.node1
		w.run(2 * idleEvery)
		w.require("an operator's switchover stays", !returned())
		for range 5 {
			w.node2.kill()
			w.run(tickEvery)
			w.await("node2 takes the address back", 5*time.Second, returned)
			w.require("no outage is reported", !w.node2.reports(healthcode.AddressWithoutNode))
		}
		w.node2.kill()
		w.run(time.Minute)
		w.require("a crash loop is limited, and reported", !returned() && w.node2.reports(healthcode.AddressWithoutNode))
	})
}

func TestManager_FirstStartOfK3sIsNoOutage(t *testing.T) {
	const addOns = metav1.NamespaceSystem

	for name, c := range map[string]struct {
		age, readyFor time.Duration
		namespace     string
		waits, down   bool
	}{
		"installation":    {age: time.Second, namespace: addOns, waits: true},
		"replaced server": {age: time.Second, namespace: "shop", waits: true, down: true},
		"has been Ready":  {age: time.Minute, readyFor: time.Second, namespace: addOns, down: true},
		"slow start":      {age: 7 * time.Minute, namespace: addOns, waits: true},
		"never starts":    {age: slowK3sStart, namespace: addOns},
	} {
		simulate(t, func(w *world) {
			created := time.Now().Add(-c.age)
			node := w.node1.node.DeepCopy()
			node.CreationTimestamp = metav1.NewTime(created)
			node.Status.Conditions = []core.NodeCondition{{
				Type: core.NodeReady, Status: core.ConditionFalse,
				LastTransitionTime: metav1.NewTime(created.Add(c.readyFor)),
			}}
			pod := core.Pod{Namespace: c.namespace, Name: "one"}
			pod.Spec.NodeName = node.Name
			cluster := &rules.Cluster{Nodes: []core.Node{*node}, Pods: []core.Pod{pod}}

			m := w.node1.process.manager
			w.mu.Unlock()
			err := m.observe(context.Background(), m.api.Load(), cluster)
			w.mu.Lock()

			w.require(name+": observed", err == nil)
			w.require(name+": the outage", w.node1.reports(healthcode.AddressWithoutNode) == c.down)
			w.require(name+": the pods", w.node1.reports(healthcode.PodsPinned) == c.down)
			w.require(name+": the advice", w.node1.condition(healthcode.NodeNotReady, "node1").Waiting == c.waits)
		})
	}
}
