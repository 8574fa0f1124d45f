package recovery

import (
	"cmp"
	"slices"
	"time"

	core "k8s.io/api/core/v1"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/volumes"
	"kineshim/workloads/rules"
)

const (
	// lapseAfter is how long an obstacle must last before it is an alarm. It allows for an upgrade of
	// the application, with a pull of its image and a backup.
	lapseAfter = time.Hour
	// wholeForecast takes the place of an application's name if the forecast fails altogether.
	wholeForecast = ""
)

// lapse is an obstacle to the automatic recovery of one application.
type lapse struct {
	application, obstacle string
	// hasOwnAlarm is true if the application's backup is failing, which another alarm reports.
	hasOwnAlarm bool
	lasted      time.Duration
}

// lapsed returns the result of VolumeRecoveryLapsed, which fails once an application has had an
// obstacle for an hour. forecastErr is why there are no prospects.
//
// It passes only without any obstacle, so that neither a reboot nor an excuse resolves its alarm.
func (r *Recoverer) lapsed(f facts, all []prospect, report health.Report, forecastErr error) health.Condition {
	lapses := f.lapses(all, report)
	if forecastErr != nil {
		lapses = append(lapses, lapse{application: wholeForecast, obstacle: firstLine(forecastErr)})
	}

	isOrdinary := f.isOrdinary(report)
	clockErr := r.timeLapses(lapses, isOrdinary)
	if len(lapses) == 0 {
		return health.Pass(healthcode.VolumeRecoveryLapsed, "")
	}

	overdue := slices.DeleteFunc(lapses, func(l lapse) bool {
		isUntimed := clockErr != nil && !l.hasOwnAlarm // an early alarm is better than none
		return l.lasted < lapseAfter && !isUntimed
	})
	if len(overdue) == 0 || !isOrdinary {
		return health.Unsure(healthcode.VolumeRecoveryLapsed, "", observed.ExcusedObstacle{})
	}
	return r.describeLapses(f, overdue)
}

// lapses returns one for each application that has an obstacle. Each replica of a StatefulSet is a
// prospect of its own, so an application may have several: the first one without its own alarm counts.
func (f facts) lapses(all []prospect, report health.Report) (lapses []lapse) {
	for _, p := range all {
		if p.lapse == "" {
			continue
		}

		for _, name := range p.Workloads {
			found := lapse{application: name, obstacle: p.lapse, hasOwnAlarm: f.backupHasAlarm(p.candidate, report)}
			i := slices.IndexFunc(lapses, func(l lapse) bool { return l.application == name })
			if i < 0 {
				lapses = append(lapses, found)
			} else if lapses[i].hasOwnAlarm {
				lapses[i] = found
			}
		}
	}
	return lapses
}

// describeLapses lists the newest first: a message has limited space, and must name the application
// that it is sent for.
func (r *Recoverer) describeLapses(f facts, overdue []lapse) health.Condition {
	slices.SortStableFunc(overdue, func(a, b lapse) int { return cmp.Compare(a.lasted, b.lasted) })

	p := r.describeForecast(f, nil, nil)
	var recoveries []healthcode.Recovery
	for _, l := range overdue {
		if l.application == wholeForecast {
			p.Error = l.obstacle
			continue
		}
		p.Obstacles = append(p.Obstacles, observed.RecoveryObstacle{Application: l.application, Reason: l.obstacle})
		recoveries = append(recoveries, healthcode.Recovery{Application: l.application, Obstacle: l.obstacle})
	}
	return health.Fail(healthcode.VolumeRecoveryLapsed, "", p).With(healthcode.Recoveries, recoveries)
}

// isOrdinary reports whether both servers are known to be up, without a pause or maintenance. At any
// other time, obstacles are expected.
func (f facts) isOrdinary(report health.Report) bool {
	otherIsReachable := report.Get(healthcode.MemberUnreachable, f.verdict.GetServer()).Status == health.OK
	otherAnswers := otherIsReachable && f.verdict.GetSilentMs() == 0
	isPaused := report.Get(healthcode.FailoverPaused, "").Fails()

	return otherAnswers && !isPaused && !isOutOfService(f.own) && !isOutOfService(f.other)
}

// isOutOfService reports whether a Node is down or in maintenance. n is nil if it couldn't be read.
func isOutOfService(n *core.Node) bool {
	if n == nil {
		return false
	}
	return !rules.Ready(n) || n.Spec.Unschedulable || rules.Expected(n) || n.Annotations[rules.LiftedAnnotation] != ""
}

// backupHasAlarm reports whether the backup of one of the claims has failed, or is late while the
// backups have an alarm. A backup that only hangs gets no alarm for two hours.
func (f facts) backupHasAlarm(c candidate, report health.Report) bool {
	backupsHaveAlarm := report.Get(healthcode.VolumeBackupOld, "").Fails() ||
		report.Get(healthcode.VolumeBackupFailed, f.verdict.GetServer()).Fails()

	return slices.ContainsFunc(c.claims, func(claim volumes.Volume) bool {
		entry := f.catalog[claim.UID]
		upToDateAt := entry.UnusedAt
		if entry.Last != nil && entry.Last.Time.After(upToDateAt) {
			upToDateAt = entry.Last.Time
		}

		isBackedUp := claim.Uncovered == ""
		hasFailed := entry.Problem != ""
		isLate := f.lastAlive().Sub(upToDateAt) > 2*claim.Interval()
		return isBackedUp && (hasFailed || (isLate && backupsHaveAlarm))
	})
}
