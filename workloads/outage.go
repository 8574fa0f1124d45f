package workloads

import (
	"fmt"
	"slices"
	"strings"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/workloads/rules"
)

// pods returns which applications are down, why, and what to do.
func (s standpoint) pods() (all []health.Condition) {
	o := s.outage
	down := strings.Join(o.Down, " and ")
	for _, one := range []struct {
		code      health.Code
		workloads []rules.Workload
		explain   func(c health.Condition, down string) health.Condition
	}{
		{healthcode.PodsWaiting, o.Waiting, s.waiting}, {healthcode.PodsPending, o.Pending, s.pending},
		{healthcode.PodsPinned, o.Pinned, s.pinned},
	} {
		switch {
		case len(one.workloads) > 0:
			c := health.Fail(one.code, "", nil).Say("APPLICATIONS ARE DOWN").Because("no pod is ready of " + named(one.workloads))
			all = append(all, naming(one.explain(c, down), one.workloads))
		case len(o.Starting) > 0:
			c := health.Unsure(one.code, "", nil).Say("%s", "These applications are starting: "+named(o.Starting)+".")
			all = append(all, naming(c, o.Starting))
		default:
			all = append(all, health.Pass(one.code, ""))
		}
		if one.code == healthcode.PodsPinned {
			all[len(all)-1] = all[len(all)-1].With(healthcode.Restores, s.catalog.restores())
		}
	}
	return all
}

func naming(c health.Condition, workloads []rules.Workload) health.Condition {
	for _, w := range workloads {
		c.Applications = append(c.Applications, w.Ref())
	}
	return c
}

// expecting advises waiting, if the server is on its way back.
func (s standpoint) expecting(c health.Condition, down string) (_ health.Condition, ok bool) {
	switch {
	case down == s.other && s.rebooting:
		c.Summary += fmt.Sprintf(" until %s is back from its planned shutdown.", down)
		return c.Wait(fmt.Sprintf("wait for %s. Only if it stays off, on %s: sudo shimctl node off %[1]s", down, s.self),
			"", ""), true
	case down == s.self && s.booting, s.returning(down):
		c.Summary += fmt.Sprintf(" until k3s on %s has started.", down)
		return c.Wait(awaitK3s(down), "", ""), true
	}
	return c, false
}

// needsProof reports whether exclusive pods are waiting for it.
func (s standpoint) needsProof() bool {
	return s.incident.proof == "" && slices.ContainsFunc(s.survey.applications, func(a rules.Application) bool {
		return a.Exclusive && slices.Contains(s.outage.Waiting, a.Workload)
	})
}

func (s standpoint) waiting(c health.Condition, down string) health.Condition {
	if c, ok := s.expecting(c, down); ok {
		return c
	}
	if !s.silent {
		c.Summary += fmt.Sprintf(": their pods are on %s, whose Node is not Ready.", down)
		return c.Do(checkK3s(down), fmt.Sprintf("if k3s can't be fixed: switch %s off, and then on %s: "+
			"sudo shimctl node off %[1]s", down, s.survivorOf(down)))
	}
	switch {
	case s.Paused:
		c = c.Because("failover is paused, so no pods move")
	case s.verdict.Doubt != "":
		c = c.Because("no pods move yet: " + s.verdict.Doubt)
	case s.needsProof():
		c = c.Because("pods that must not run twice need proof that " + s.other + " is off")
	}
	if s.incident.spared != "" {
		c = c.Because("its power is left on: " + s.incident.spared)
	}
	if problem := s.incident.switchProblem; problem != nil {
		c = c.Because("its power switch gives no proof: " + problem.Error())
	}
	unplug := confirmOff(s.other, s.self)
	_, hasSwitch := s.settings.Fence[s.other]
	canCut := hasSwitch && s.incident.spared == "" && s.incident.switchProblem == nil
	willBeLost := s.verdict.Lost || s.verdict.HeldOff || s.verdict.Confirming
	if s.Paused || !willBeLost || (s.needsProof() && !canCut) {
		c.Summary += fmt.Sprintf(" until %s is back, or is known to be off.", s.other)
		return c.Do(unplug)
	}
	c.Summary += fmt.Sprintf(" until their pods have moved from %s.", s.other)
	if s.verdict.HeldOff {
		return c.Wait("wait: the pods move automatically unless "+s.other+" returns. To move them now, "+unplug, "",
			"hold-off")
	}
	return c.Wait("wait: the pods move automatically", unplug, "")
}

func (s standpoint) pending(c health.Condition, down string) health.Condition {
	c = s.explainMoves(c)
	if len(s.failedMoves) == len(s.outage.Pending) {
		c.Summary += ": a move of their volumes has failed."
		return c
	}

	const describe = "kubectl describe pod shows why they don't start"
	if down == "" {
		c.Summary += ": their server is back, but they haven't become ready."
		return c.Do(describe)
	}
	for _, name := range s.maintenance {
		if !slices.Contains(s.outage.Down, name) {
			c.Summary += fmt.Sprintf(": %s is down, and %s is in maintenance.", down, name)
			return c.Do(endMaintenance(name))
		}
	}
	c.Summary += fmt.Sprintf(": %s is down, and their replacement pods are not ready.", down)
	return c.Do(describe)
}

func (s standpoint) survivorOf(down string) string {
	if down == s.self {
		return s.other
	}
	return s.self
}

func confirmOff(lost, survivor string) string {
	return fmt.Sprintf("unplug %s, or check that it has no power. Then, on %s: sudo shimctl node off %[1]s",
		lost, survivor)
}
