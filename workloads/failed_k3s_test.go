package workloads

import (
	"testing"
	"time"
)

func TestManager_TakesOverOnceFromFailedK3s(t *testing.T) {
	simulate(t, func(w *world) {
		failedK3s(w)
		w.require("node1 has taken over", w.primary == w.node1)
		w.node1.k3sDown = true
		w.run(2 * time.Minute)
		w.require("web has moved", w.node2.runs(web) == web.replicas)
		w.require("no second switchover", w.primary == w.node1)
	})
}
