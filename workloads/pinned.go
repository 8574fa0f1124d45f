package workloads

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"kineshim/internal/health/observed"
	"kineshim/workloads/rules"
)

// pinned returns the parameters of the condition PodsPinned.
func (s standpoint) pinned() observed.PinnedPods {
	// A restart of kineshim begins a new hold-off, which is no reason to expect the server again.
	s.rebooting = s.rebooting && !s.longGone

	now := time.Now()
	p := observed.PinnedPods{
		PodOutage: s.describeOutage(s.outage.Pinned), Now: now,
		Off: s.silent && s.incident.proof != "", Stopped: s.announced, Paused: s.Paused,
		SilentSince: s.verdict.Heard, ConfirmedSince: now.Add(-s.verdict.Confirmed), HoldOffEnds: s.verdict.HoldOffEnds,
	}
	for _, w := range s.outage.Pinned {
		p.Applications = append(p.Applications, s.pinnedApplication(w))
	}
	return p
}

func (s standpoint) pinnedApplication(w rules.Workload) observed.PinnedApplication {
	hasOptedIn := func(a rules.Application) bool { return a.Workload == w && a.OptedIn }
	a := observed.PinnedApplication{Name: w.Ref(), OptedIn: slices.ContainsFunc(s.survey.applications, hasOptedIn)}

	for _, server := range s.outage.Down {
		for _, pinned := range s.survey.pinned[server] {
			if pinned.Workload != w {
				continue
			}
			a.AlsoPinnedBy = cmp.Or(a.AlsoPinnedBy, pinned.OtherReason)
			for _, claim := range pinned.Claims {
				a.Claims = append(a.Claims, s.catalog.describe(claim))
			}
		}
	}
	return a
}

// stopping returns what shimctl maintenance start prints about this server's pinned applications.
func (s standpoint) stopping() (lines []string) {
	var movable []string
	allMovable, hasBackups := true, false
	for _, w := range s.survey.pinned[s.self] {
		obstacle := w.OtherReason
		if i := slices.IndexFunc(w.Claims, func(c rules.LocalClaim) bool { return c.Excluded }); i >= 0 {
			obstacle = "volume " + w.Claims[i].Ref + " is excluded from backups, so it can't be moved"
		}

		switch {
		case w.ServesElsewhere:
		case obstacle != "":
			lines = append(lines, fmt.Sprintf("%s will stop with %s: %s", w.Workload, s.self, obstacle))
		default:
			lines = append(lines, fmt.Sprintf("%s will stop with %s, unless you move its volumes", w.Workload, s.self))
		}

		for _, claim := range w.Claims {
			hasBackups = hasBackups || !s.catalog.describe(claim).LacksBackup()
			if w.ServesElsewhere || obstacle != "" {
				allMovable = false
			} else if !slices.Contains(movable, claim.Ref) {
				movable = append(movable, claim.Ref)
			}
		}
	}
	if len(movable) == 0 {
		return lines
	}

	if !hasBackups {
		lines = append(lines, "Moving volumes requires that their backups are enabled: see sudo shimctl volumes")
	}
	arguments := "--server " + s.self
	if !allMovable {
		arguments = strings.Join(movable, " ")
	}
	return append(lines, fmt.Sprintf("To move the volumes, on %s: sudo shimctl volumes move %s", s.other, arguments))
}
