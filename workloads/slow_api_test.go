package workloads

import (
	"strings"
	"testing"
	"time"
)

// A kubelet that returns starts its pods again under the same UIDs, so a precondition doesn't protect them.
func TestManager_ProofEndsDuringSlowPass(t *testing.T) {
	for name, pending := range map[string]string{
		"before the taint": "out-of-service",
		"after the taint":  "DELETE pods",
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				w.onStep = func(s step) error {
					if strings.Contains(s.what, pending) {
						return errInjected
					}
					return nil
				}
				w.node2.powerOff()
				w.await("there is proof", 10*time.Second, func() bool { return w.node2.provenOff })
				w.node2.powerOn()
				w.run(bootTime - 3*time.Second)

				w.faults = faults{writeLatency: 6 * time.Second}
				w.run(30 * time.Second)
				w.require("db runs on node2 again", w.node2.runs(db) == 1)
				w.awaitRecovery()
			})
		})
	}
}
