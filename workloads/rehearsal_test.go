package workloads

import (
	"testing"

	"kineshim/internal/health"
	pb "kineshim/proto"
)

func TestManager_RehearsalSaysNothingAboutPods(t *testing.T) {
	simulate(t, func(w *world) {
		original := w.node1.process.manager
		w.mu.Unlock() // a manager's calls take it
		defer w.mu.Lock()

		if !original.Enabled() {
			w.t.Fatal("the datastore has no identity")
		}
		cfg := original.cfg
		cfg.Rehearsal = true
		rehearsal := Server{Manager: New(cfg)}
		rehearsal.sys = original.sys

		if err := rehearsal.loadIdentity(w.t.Context()); err != nil || rehearsal.Enabled() {
			w.t.Errorf("loadIdentity() = %v; enabled: %v, want false", err, rehearsal.Enabled())
		}
		if failing := health.Report(rehearsal.Conditions()).Where(health.Condition.Fails); len(failing) > 0 {
			w.t.Errorf("these fail: %v", failing)
		}
		enable := &pb.SetIdentityRequest{Identity: original.identity}
		if _, err := rehearsal.SetIdentity(w.t.Context(), enable); err == nil {
			w.t.Error("moving pods can be enabled")
		}
	})
}
