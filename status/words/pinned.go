package words

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/appstatus"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
)

const (
	// maxDescribed limits the applications whose backups a condition describes, and maxReleases its
	// release commands. Another member accepts ten details and ten steps.
	maxDescribed, maxReleases = 5, 3
	// maxArgumentBytes keeps a step within an alarm's line of 300 characters.
	maxArgumentBytes = 140
)

// pinnedPods has a plan for each fate. The forecast of the recoveries is another condition of the report.
func pinnedPods(c health.Condition, p observed.PinnedPods, r health.Report) health.Condition {
	p.Down = withOwnReports(p.Down, r)
	lost, ok := lostServer(p.PodOutage)
	switch {
	case !ok:
		c = applicationsAreDown.say(withoutSurvivor(c, p.PodOutage), ": they can only run on a server that is down.")
	case lost.Starting:
		c = untilK3sHasStarted(c, lost.Name)
	default:
		c = pinnedServer{p, lost, appstatus.ForecastsIn(r)}.plan(c)
	}
	return withoutPods(c, p.PodOutage).Because(describeBackups(p)...)
}

// pinnedServer is the only server that is down.
type pinnedServer struct {
	observed.PinnedPods
	lost      observed.DownServer
	forecasts appstatus.Forecasts
}

// hasFailed is false for a machine that answers, or is expected back.
func (s pinnedServer) hasFailed() bool { return s.lost.Silent && !s.lost.Expected }

func (s pinnedServer) plan(c health.Condition) health.Condition {
	var recovering []healthcode.Plan
	var restorable, stuck []observed.PinnedApplication
	var reasons []string
	for _, a := range s.Applications {
		fate, obstacle := s.recovery(a)
		switch {
		case fate != "":
			recovering = addToPlan(recovering, a.Name, fate)
		case canRestore(a):
			restorable = append(restorable, a)
		default:
			stuck = append(stuck, a)
		}
		if obstacle != "" {
			reasons = append(reasons, a.Name+" isn't recovered automatically: "+obstacle)
		}
	}

	c = applicationsAreDown.say(c, ": they can only run on %s, which is down.", s.lost.Name)
	switch {
	case len(recovering) > 0 && len(restorable)+len(stuck) == 0:
		c = c.Wait("wait for the recovery. If the server returns before it, nothing is lost", "", "")
	case s.lost.Expected:
		c = untilShutdownEnds(c, s.lost.Name)
	case s.lost.Silent:
		c = c.Do("bring " + s.lost.Name + " and its k3s back, which loses nothing")
	default:
		c = c.Do(checkK3s(s.lost.Name))
	}

	plans := recovering
	for _, plan := range recovering {
		reasons = append(reasons, someOf(plan.Applications)+": "+plan.Fate)
	}
	if len(stuck) > 0 {
		plan := healthcode.Plan{Applications: namesOf(stuck), Waiting: s.lost.Expected, Fate: staysDown(s.lost)}
		if s.hasFailed() {
			plan.Fate += "; no restore can help"
		}
		plans = append(plans, plan)
	}
	if len(restorable) > 0 {
		plan := s.restorePlan(restorable, len(recovering) == 0)
		c = c.Do(plan.Do...).OrElse(plan.Fallbacks...)
		plans = append(plans, plan)
	}

	if len(reasons) > maxDescribed {
		reasons = append(reasons[:maxDescribed-1], "for the other applications' plans, see sudo shimctl workloads")
	}
	return c.Because(reasons...).With(healthcode.Plans, plans)
}

// recovery returns the fate of an application that is recovered automatically. Otherwise it returns why one
// that has asked for that isn't.
//
// The forecast may be a minute older than the failure, so it counts only if the daemon knows no obstacle.
func (s pinnedServer) recovery(a observed.PinnedApplication) (fate, obstacle string) {
	forecast, known := s.forecasts.Of(a.Name, s.lost.Name)
	switch {
	case forecast.Running:
		return fmt.Sprintf("recovering, %d%%", forecast.Percent), ""
	case !known && a.OptedIn:
		return "", "there is no forecast yet. " + appstatus.CheckedEveryMinute
	case !known || forecast.Obstacle != "":
		return "", forecast.Obstacle
	case !s.lost.Silent:
		return "", "the machine of " + s.lost.Name + " still answers"
	case s.Paused:
		return "", "failover is paused"
	case (s.Stopped || s.lost.Expected) && !forecast.AfterReboot:
		return "", s.lost.Name + " was shut down on purpose"
	}

	start := s.SilentSince.Add(healthcode.RecoveryAfter)
	if forecast.AfterReboot {
		start = s.ConfirmedSince.Add(healthcode.RecoveryAfterReboot)
	}
	if s.HoldOffEnds.After(start) {
		start = s.HoldOffEnds
	}
	if !start.After(s.Now) {
		return "wait: the recovery is about to start", ""
	}
	return "wait: recovery starts at " + start.Local().Format("15:04 MST") + ", from the last backup", ""
}

func addToPlan(plans []healthcode.Plan, application, fate string) []healthcode.Plan {
	i := slices.IndexFunc(plans, func(p healthcode.Plan) bool { return p.Fate == fate })
	if i < 0 {
		return append(plans, healthcode.Plan{Applications: []string{application}, Fate: fate, Waiting: true})
	}
	plans[i].Applications = append(plans[i].Applications, application)
	return plans
}

// canRestore is false if a restore would skip the application, or its pods would stay pinned.
func canRestore(a observed.PinnedApplication) bool {
	hasBackup := func(c observed.PinnedClaim) bool { return !c.LacksBackup() }
	return a.AlsoPinnedBy == "" && slices.ContainsFunc(a.Claims, hasBackup)
}

func namesOf(all []observed.PinnedApplication) (names []string) {
	for _, a := range all {
		names = append(names, a.Name)
	}
	return names
}

// restorePlan has the commands that start the applications on the survivor. wholeServer means that they may
// include the server's other volumes. They are a last resort unless the machine has failed.
func (s pinnedServer) restorePlan(all []observed.PinnedApplication, wholeServer bool) healthcode.Plan {
	plan := healthcode.Plan{
		Applications: namesOf(all), Fate: staysDown(s.lost), Waiting: s.lost.Expected, Alone: map[string][]string{},
	}

	var claims []observed.PinnedClaim
	for _, a := range all {
		claims = append(claims, a.Claims...)
		plan.Alone[a.Name] = s.restoreSteps(a.Claims, maxCommandBytes) // no alarm has these
	}

	maxNamedBytes := maxArgumentBytes
	if wholeServer {
		maxNamedBytes = 0
	}
	steps := s.restoreSteps(claims, maxNamedBytes)
	if !s.Off {
		steps = slices.Insert(steps, 0, giveUp(s.lost, s.Survivor))
	}

	if s.hasFailed() {
		plan.Fate += ", or you restore it"
		plan.Do = steps
	} else {
		plan.Fallbacks = steps
		plan.Alone = nil
	}
	return plan
}

// restoreSteps returns the commands that follow node off, in order. Each has its own precondition and price.
// The restore takes the whole server if the claims' names need more than maxNamedBytes.
func (s pinnedServer) restoreSteps(claims []observed.PinnedClaim, maxNamedBytes int) (steps []string) {
	var lacking, saved []string
	var oldest time.Time
	for _, claim := range claims {
		if claim.LacksBackup() {
			lacking = append(lacking, claim.Ref)
			continue
		}
		saved = append(saved, claim.Ref)
		if !claim.BackupAt.IsZero() && (oldest.IsZero() || claim.BackupAt.Before(oldest)) {
			oldest = claim.BackupAt
		}
	}

	precondition := "after node off"
	if s.Off {
		precondition = "if " + s.lost.Name + " can't come back"
	}

	releases := argumentLists(lacking)
	for _, refs := range releases[:min(len(releases), maxReleases)] { // the restore names any others
		steps = append(steps, fmt.Sprintf("%s, only if these volumes, which have no backup, may start EMPTY, "+
			"on %s: sudo shimctl volumes release %s", precondition, s.Survivor, refs))
	}

	arguments := "--server " + s.lost.Name
	if named := strings.Join(argumentLists(saved), " "); len(named) <= maxNamedBytes {
		arguments = named
	}
	backup := "the last backup"
	if !oldest.IsZero() {
		backup += " (" + appstatus.Ago(s.Now.Sub(oldest)) + ")"
	}
	return append(steps, fmt.Sprintf("%s, to restore %s and lose later changes, on %s: sudo shimctl volumes restore %s",
		precondition, backup, s.Survivor, arguments))
}

// argumentLists joins the distinct claims into lists of at most maxArgumentBytes, or of one claim.
func argumentLists(claims []string) (lists []string) {
	for _, claim := range slices.Compact(slices.Sorted(slices.Values(claims))) {
		if last := len(lists) - 1; last >= 0 && len(lists[last])+len(claim) < maxArgumentBytes {
			lists[last] += " " + claim
		} else {
			lists = append(lists, claim)
		}
	}
	return lists
}

// describeBackups returns a line for each application.
func describeBackups(p observed.PinnedPods) (lines []string) {
	for i, a := range p.Applications {
		if i == maxDescribed {
			return append(lines, fmt.Sprintf("and %d more, which shimctl workloads lists", len(p.Applications)-i))
		}

		var parts []string
		for _, claim := range a.Claims {
			volume := appstatus.Volume{BackupAt: claim.BackupAt, BackupUnknown: claim.BackupUnknown, Empty: claim.Empty}
			backup := volume.Backup(p.Now)
			if claim.Excluded {
				backup = "excluded from backups"
			}
			parts = append(parts, fmt.Sprintf("volume %s (%s)", path.Base(claim.Ref), backup))
		}
		if a.AlsoPinnedBy != "" {
			parts = append(parts, "pinned ("+a.AlsoPinnedBy+")")
		}
		lines = append(lines, a.Name+": "+cmp.Or(strings.Join(parts, ", "), "pinned"))
	}
	return lines
}
