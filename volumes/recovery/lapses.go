package recovery

import (
	"cmp"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"time"

	core "k8s.io/api/core/v1"

	"kineshim/internal/fsutil"
	"kineshim/internal/health"
	"kineshim/volumes"
	"kineshim/workloads/rules"
)

// LapseFile carries the obstacles' durations from one scheduled run to the next. It is in memory, so
// that a full disk doesn't stop the count. After a reboot, the hour begins again.
const LapseFile = "/run/kineshim-volumes/obstacles.json"

const (
	// lapseAfter is how long an obstacle must last before it is an alarm. It allows for an upgrade of
	// the application, with a pull of its image and a backup.
	lapseAfter = time.Hour
	// maxRunGap is the longest time between two runs during which an obstacle is assumed to have lasted.
	maxRunGap = 5 * time.Minute
	// wholeForecast is the key of a forecast that fails altogether. All other keys are applications.
	wholeForecast = ""
)

// obstacleClock adds up the time for which an application has had any obstacle without an excuse. An
// excuse only stops it, or a nightly one could postpone the alarm forever.
type obstacleClock struct {
	Lasted time.Duration `json:"lasted"`
	// Seen is the time of the last run. It is zero if that had an excuse.
	Seen time.Time `json:"seen,omitzero"`
}

func (c obstacleClock) advanced(isExcused bool) obstacleClock {
	if isExcused {
		return obstacleClock{Lasted: c.Lasted}
	}

	now := time.Now()
	if gap := now.Sub(c.Seen); gap > 0 && gap <= maxRunGap {
		c.Lasted += gap
	}
	c.Seen = now
	return c
}

// lapsed returns the result of VolumeRecoveryLapsed. failed is why there are no prospects.
//
// It passes only without any obstacle, so that neither a reboot nor an excuse resolves its alarm.
func (r *Recoverer) lapsed(f facts, all []prospect, report health.Report, failed error) health.Condition {
	obstacles, hasOwnAlarm := map[string]string{}, map[string]bool{}
	var names []string
	add := func(name, obstacle string, excused bool) {
		if _, known := obstacles[name]; !known {
			names = append(names, name)
		} else if !hasOwnAlarm[name] { // each replica of a StatefulSet is a prospect
			return
		}
		obstacles[name], hasOwnAlarm[name] = obstacle, excused
	}

	for _, p := range all {
		for _, name := range p.Workloads {
			if p.lapse != "" {
				add(name, p.lapse, f.backupHasAlarm(p.candidate, report))
			}
		}
	}

	before, clocks := readClocks(r.LapseFile), map[string]obstacleClock{}
	if failed != nil {
		add(wholeForecast, firstLine(failed), false)
		for name, c := range before {
			clocks[name] = c.advanced(true)
		}
	}

	isOrdinary := f.isOrdinary(report)
	for _, name := range names {
		clocks[name] = before[name].advanced(!isOrdinary || hasOwnAlarm[name])
	}
	unstored := writeClocks(r.LapseFile, clocks)

	c := health.Fail(health.VolumeRecoveryLapsed, "",
		"For an hour, %s has been unable to recover an application automatically.", r.Restorer.Host.Server).Do(remedy)

	// A message has limited space, and must name the application that it is sent for.
	slices.SortStableFunc(names, func(a, b string) int { return cmp.Compare(clocks[a].Lasted, clocks[b].Lasted) })
	for _, name := range names {
		isUntimed := unstored != nil && !hasOwnAlarm[name] // an early alarm is better than none
		switch {
		case !isOrdinary, clocks[name].Lasted < lapseAfter && !isUntimed:
		case name == wholeForecast:
			c = c.Because(obstacles[name])
		default:
			c = c.Because(name + ": " + obstacles[name])
			c.Recoveries = append(c.Recoveries, health.Recovery{Application: name, Obstacle: obstacles[name]})
		}
	}

	switch {
	case len(names) == 0:
		return health.Pass(health.VolumeRecoveryLapsed, "")
	case len(c.Details) == 0:
		return undecided
	}
	return c
}

var undecided = health.Unsure(health.VolumeRecoveryLapsed, "",
	"An obstacle is recent, or is due to an outage, planned work or a failing backup.")

// isOrdinary reports whether both servers are known to be up, without a pause or maintenance. After an
// error, some facts are missing.
func (f facts) isOrdinary(report health.Report) bool {
	answers := f.verdict.GetSilentMs() == 0 &&
		report.Get(health.MemberUnreachable, f.verdict.GetServer()).Status == health.OK

	isOutOfService := func(n *core.Node) bool {
		return n != nil &&
			(!rules.Ready(n) || n.Spec.Unschedulable || rules.Expected(n) || n.Annotations[rules.LiftedAnnotation] != "")
	}
	return answers && !report.Get(health.FailoverPaused, "").Fails() && !isOutOfService(f.own) && !isOutOfService(f.other)
}

// backupHasAlarm reports whether the backup of one of the claims has failed, or is late while the
// backups have an alarm. A backup that only hangs has none for two hours.
func (f facts) backupHasAlarm(c candidate, report health.Report) bool {
	isReported := report.Get(health.VolumeBackupOld, "").Fails() ||
		report.Get(health.VolumeBackupFailed, f.verdict.GetServer()).Fails()

	return slices.ContainsFunc(c.claims, func(v volumes.Volume) bool {
		e := f.catalog[v.UID]
		latest := e.UnusedAt
		if e.Last != nil && e.Last.Time.After(latest) {
			latest = e.Last.Time
		}

		isLate := f.lastAlive().Sub(latest) > 2*v.Interval()
		return v.Uncovered == "" && (e.Problem != "" || (isLate && isReported))
	})
}

// readClocks returns none if the file is missing or damaged.
func readClocks(path string) (all map[string]obstacleClock) {
	content, err := os.ReadFile(path)
	if err != nil || json.Unmarshal(content, &all) != nil {
		return nil
	}
	return all
}

func writeClocks(path string, all map[string]obstacleClock) error {
	if path == "" {
		return nil
	}
	if len(all) == 0 {
		return os.RemoveAll(path)
	}

	content, err := json.Marshal(all)
	if err != nil {
		return err
	}
	if err := fsutil.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return fsutil.Replace(path, content, 0o600, -1, -1, false)
}
