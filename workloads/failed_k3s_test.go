package workloads

import (
	"testing"
	"time"

	"kineshim/internal/health"
)

func TestManager_TakesOverOnceFromFailedK3s(t *testing.T) {
	simulate(t, func(w *world) {
		failedK3s(w)
		w.require("node1 has taken over", w.primary == w.node1)
		w.node1.k3sDown = true
		w.run(2 * time.Minute)
		w.require("web has moved", w.node2.runs(web) == web.replicas)
		w.require("no second switchover", w.primary == w.node1)
		w.require("the outage is reported", w.node2.advises(health.AddressWithoutNode, "", "promote node2"))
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
			w.require("no outage is reported", !w.node2.reports(health.AddressWithoutNode))
		}
		w.node2.kill()
		w.run(time.Minute)
		w.require("a crash loop is limited, and reported", !returned() && w.node2.reports(health.AddressWithoutNode))
	})
}
