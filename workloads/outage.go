package workloads

import (
	"fmt"
	"slices"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/workloads/rules"
)

// pods returns which applications are down, and why.
func (s standpoint) pods() []health.Condition {
	return []health.Condition{
		s.podsCondition(healthcode.PodsWaiting, s.outage.Waiting, s.waiting()),
		s.podsCondition(healthcode.PodsPending, s.outage.Pending, s.pending()),
		s.podsCondition(healthcode.PodsPinned, s.outage.Pinned, s.pinned()).With(healthcode.Restores, s.catalog.restores()),
	}
}

func (s standpoint) podsCondition(code health.Code, down []rules.Workload, params any) health.Condition {
	c := health.Fail(code, "", params)
	if len(down) == 0 {
		down = s.outage.Starting
		c = health.Unsure(code, "", observed.StartingPods{Workloads: titles(down)})
	}
	if len(down) == 0 {
		return health.Pass(code, "")
	}

	for _, w := range down {
		c.Applications = append(c.Applications, w.Ref())
	}
	return c
}

func titles[T any](all []T) (titles []string) {
	for _, one := range all {
		titles = append(titles, fmt.Sprint(one))
	}
	return titles
}

// describeOutage returns the servers' part in the outage of some workloads.
func (s standpoint) describeOutage(workloads []rules.Workload) observed.PodOutage {
	o := observed.PodOutage{Workloads: titles(workloads)}
	for _, name := range []string{s.self, s.other} {
		if !slices.Contains(s.outage.Down, name) {
			continue
		}
		silent := name == s.other && s.silent
		o.Down = append(o.Down, observed.DownServer{
			Name: name, Silent: silent, Expected: silent && s.rebooting, Starting: s.k3sIsStarting(name),
		})
	}

	if len(o.Down) == 1 {
		o.Survivor = s.alternativeTo(o.Down[0].Name)
	}
	return o
}

// alternativeTo returns the other server of the two, if that can run pods.
func (s standpoint) alternativeTo(server string) string {
	other := s.self
	if server == s.self {
		other = s.other
	}
	if !slices.Contains(s.ready, other) || (other == s.other && s.silent) {
		return ""
	}
	return other
}

// needsProof reports whether exclusive pods are waiting for it.
func (s standpoint) needsProof() bool {
	return s.incident.proof == "" && slices.ContainsFunc(s.survey.applications, func(a rules.Application) bool {
		return a.Exclusive && slices.Contains(s.outage.Waiting, a.Workload)
	})
}

func (s standpoint) waiting() observed.WaitingPods {
	p := observed.WaitingPods{
		PodOutage: s.describeOutage(s.outage.Waiting), HeldOff: s.verdict.HeldOff, Paused: s.Paused,
		NeedsProof: s.needsProof(), Doubt: s.verdict.Doubt, Spared: s.incident.spared,
	}
	if problem := s.incident.switchProblem; problem != nil {
		p.SwitchError = problem.Error()
	}

	_, hasSwitch := s.settings.Fence[s.other]
	canCut := hasSwitch && p.Spared == "" && p.SwitchError == ""
	willBeLost := s.verdict.Lost || s.verdict.HeldOff || s.verdict.Confirming
	p.WillMove = !s.Paused && willBeLost && (!p.NeedsProof || canCut)
	return p
}

func (s standpoint) pending() observed.PendingPods {
	p := observed.PendingPods{PodOutage: s.describeOutage(s.outage.Pending)}
	if slices.Contains(s.maintenance, p.Survivor) {
		p.InMaintenance = p.Survivor
	}

	end := func(server string) observed.MoveEnd {
		return observed.MoveEnd{
			Server: server, Down: slices.Contains(s.outage.Down, server), InMaintenance: slices.Contains(s.maintenance, server),
		}
	}
	for _, m := range s.failedMoves {
		p.Moves = append(p.Moves, observed.FailedMove{
			Application: m.workload.Ref(), Claim: m.claim, From: end(m.From), To: end(m.To), Finished: m.finished(),
		})
	}
	return p
}
