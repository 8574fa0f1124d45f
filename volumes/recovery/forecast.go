package recovery

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/volumes/restore"
)

const (
	// doubtGrace keeps one late answer of the witness from being reported as an obstacle.
	doubtGrace = time.Minute
	// daemonLag is how long a restored application stays in the forecast. The daemon may still count
	// it as pinned, and would advise a restore by hand.
	daemonLag = time.Minute
)

// forecastOf returns the result of VolumeRecoveryUnready. It requires mu.
func (r *Recoverer) forecastOf(f facts, all []prospect) health.Condition {
	var recoveries []healthcode.Recovery
	var obstacles []observed.RecoveryObstacle
	for _, p := range all {
		c := r.withLastAttempt(f, p.candidate)
		for _, name := range c.Workloads {
			// Each replica of a StatefulSet has its own claims. Readers take an application's first entry.
			at := 0
			if c.Obstacle == "" {
				at = len(recoveries)
			}
			recoveries = slices.Insert(recoveries, at, healthcode.Recovery{
				Application: name, Obstacle: c.Obstacle, Remark: strings.Join(c.remarks, "; "), AfterReboot: f.rebooted,
			})

			if why := cmp.Or(c.Obstacle, c.late); why != "" {
				obstacles = append(obstacles, observed.RecoveryObstacle{
					Application: name, Reason: why, NeedsBackup: c.needsBackup || c.Obstacle == "",
				})
			}
		}
	}

	forecast := health.Pass(healthcode.VolumeRecoveryUnready, "")
	if len(obstacles) > 0 {
		forecast = health.Fail(healthcode.VolumeRecoveryUnready, "", r.describeForecast(f, obstacles, nil))
	}
	return forecast.With(healthcode.Recoveries, recoveries)
}

func (r *Recoverer) describeForecast(f facts, all []observed.RecoveryObstacle, err error) observed.RecoveryForecast {
	return observed.RecoveryForecast{
		Here: r.Restorer.Host.Server, Other: f.verdict.GetServer(), OtherIsSilent: f.verdict.GetSilentMs() > 0,
		Error: firstLine(err), Obstacles: all,
	}
}

// withLastAttempt counts a failed attempt as an obstacle. A recovery that has begun has none. It requires mu.
func (r *Recoverer) withLastAttempt(f facts, c candidate) candidate {
	if c.resumes || r.isRunning(c) {
		c.Obstacle, c.late = "", ""
	}

	last := r.failures[c.String()]
	isRetriedSilently := errors.Is(last.err, restore.ErrCalledOff) || errors.Is(last.err, restore.ErrSourceAlive) ||
		errors.Is(last.err, errUnconfirmed)

	switch {
	case c.Obstacle != "":
	case f.silentFor(healthcode.RecoveryAfter+doubtGrace) && !f.verdict.GetLost():
		c.Obstacle = errUnconfirmed.Error()
	case last.err != nil && !isRetriedSilently:
		c.Obstacle = fmt.Sprintf("the last attempt has failed (retrying within %s): %s", last.wait(), reason(last.err))
	}
	return c
}

// withAttempts adds the progress of the recoveries that are running, or have just ended. It requires mu.
func (r *Recoverer) withAttempts(forecast health.Condition) health.Condition {
	all := forecast.Get(healthcode.Recoveries)
	mark := func(workloads []string, percent int) {
		for _, name := range workloads {
			i := slices.IndexFunc(all, func(one healthcode.Recovery) bool { return one.Application == name })
			if i < 0 {
				i = len(all)
				all = append(all, healthcode.Recovery{Application: name})
			}

			// The obstacle may be another replica's. Or the last attempt has failed, and so may this one.
			if all[i].Obstacle == "" {
				all[i].Running, all[i].Percent = true, percent
			}
		}
	}

	if time.Since(r.ranAt) < daemonLag {
		mark(r.restored, 100)
	}
	for _, a := range r.running {
		mark(a.Workloads, a.percent())
	}
	return forecast.With(healthcode.Recoveries, all)
}
