package sim

import (
	"regexp"
	"slices"
	"strings"
	"time"

	"kineshim/failover/decide"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

// This file checks that alarms and advice are true, and that no restart is needless. It applies while
// disks are honest: they may be slow, but they neither hang, nor lose or damage anything.

// readStatusEvery is how often both servers' statuses are checked.
const readStatusEvery = 500 * ms

var (
	diskAlarms = []health.Code{healthcode.DiskTrouble, healthcode.DataDamaged, healthcode.DataRepaired,
		healthcode.DataSetAside}
	// claimsHarm matches a line that states damage or a loss as a fact.
	claimsHarm = regexp.MustCompile(`(?i).*(damaged|writes were lost).*`)
)

// honestChecker is used only by the driver, except for decided.
type honestChecker struct {
	w      *world
	readAt time.Duration
	// lastApart is when two members were last unable to exchange messages.
	lastApart map[[2]*machine]time.Duration
}

// assumeHonestDisks starts the checks.
func (w *world) assumeHonestDisks() {
	w.locked(func() { w.honest = &honestChecker{w: w, lastApart: map[[2]*machine]time.Duration{}} })
}

func (h *honestChecker) sample() {
	w := h.w
	for _, m := range w.machines {
		for _, o := range w.machines {
			if !m.runs() || !o.runs() || !w.connected(m, o) {
				h.noteApart(m, o)
			}
		}
	}

	if w.now()-h.readAt < readStatusEvery {
		return
	}
	h.readAt = w.now()

	for _, m := range w.machines[:2] {
		if m.runs() {
			report, text := m.report(), m.says()
			h.checkNoHarmClaimed(m, report, text)
			h.checkReachability(m, report, text)
			h.checkAloneNotAdvised(m, text)
		}
	}
}

func (h *honestChecker) noteApart(m, o *machine) { h.lastApart[[2]*machine{m, o}] = h.w.now() }

func (h *honestChecker) checkNoHarmClaimed(m *machine, report health.Report, text string) {
	for _, c := range report.Where(health.Condition.Fails) {
		h.w.check.must(!slices.Contains(diskAlarms, c.Code), "the disks are honest, but %s reports %s: %s %q",
			m.name, c.Code, c.Summary, c.Details)
	}

	claim := claimsHarm.FindString(text)
	h.w.check.must(claim == "", "the disks are honest, but %s says: %s", m.name, claim)
}

// checkReachability lets a server report a member that it reaches only by naming the other server's
// failed link to it.
func (h *honestChecker) checkReachability(m *machine, report health.Report, text string) {
	for _, o := range h.w.machines {
		c := report.Get(healthcode.MemberUnreachable, o.name)
		if !c.Fails() || !h.reaches(m, o) {
			continue
		}

		namesFailedLink := strings.HasSuffix(c.Summary, " from "+m.other().name+".") && !h.reaches(m.other(), o)
		h.w.check.must(namesFailedLink, "%s reaches %s, but says: %s\n%s", m.name, o.name, c.Summary, text)
	}
}

// reaches reports whether two members have been connected for long enough to know it.
func (h *honestChecker) reaches(m, o *machine) bool {
	return h.w.now()-h.lastApart[[2]*machine{m, o}] > noticeWithin
}

func (h *honestChecker) checkAloneNotAdvised(m *machine, text string) {
	other := m.other().name
	heard := slices.Contains(m.process.voter.Status().Probes[h.w.w.name].Hears, other)
	h.w.check.must(!heard || !strings.Contains(text, "--alone"),
		"%s advises serve --alone, although it knows that the witness hears %s:\n%s", m.name, other, text)
}

// decided needs no condition on the clients: whether or not there are any, each write would complete.
// world.mu is held.
func (h *honestChecker) decided(m *machine, plan decide.Plan) {
	h.w.check.must(plan.Postgres.Rule != "restart-hung",
		"%s restarts PostgreSQL as hung, although a write completes in %v", m.name, m.fsync)
}
