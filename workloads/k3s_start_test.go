package workloads

import (
	"strings"
	"testing"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/status/words"
)

func TestK3sStart_IsAwaitedWhileItsUnitIsActivating(t *testing.T) {
	simulate(t, func(w *world) {
		access := func() health.Condition { return w.node2.condition(healthcode.KubernetesUnreachable, "node2") }
		waits := func() bool { return access().Waiting }
		w.node2.k3sDown = true
		w.run(k3sStartsWithin + idleEvery)
		w.require("a stopped k3s needs an operator", access().NeedsAction())

		w.node2.unitActivating = true
		w.await("the advice is to wait", 2*unitEvery, waits)
		w.run(slowK3sStart - 3*unitEvery)
		w.require("it still is", waits())
		w.await("a start that hangs needs an operator", 5*unitEvery, func() bool { return !waits() })
	})
}

func TestK3sStart_NoNodeIsNoReasonToPromoteOrRestart(t *testing.T) {
	s := standpoint{
		self: "node1", other: "node2", AddressOn: "node1", unitStarting: true,
		notReady: []string{"node1"}, unschedulable: &observed.Unschedulable{Reason: observed.NodeMissing},
	}
	for _, c := range words.Say(health.Report{s.address(), s.schedulable()}) {
		if advice := strings.Join(c.Remedy, "\n") + c.Escalation.IfStuck; !c.Waiting || strings.Contains(advice, "sudo") {
			t.Errorf("%s advises %q, want only to wait", c.Code, advice)
		}
	}
}
