// Package rootjob runs the work that needs root, which the daemon doesn't have. Each feature declares
// its Job, a systemd unit starts shimctl for it, and its conditions go to the daemon's health report.
package rootjob

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"kineshim/internal/timers"
)

// Forever, as a job's RetryFor, is for a job without a timer. It also waits for a stopped daemon.
const Forever = time.Duration(math.MaxInt64)

// dialAttempts, one Runner.Pause apart, outlast a restart of the daemon.
const dialAttempts = 10

// Job is one feature's work. Its process may be killed at any time.
type Job struct {
	// Step does what is due. With again, the next step doesn't wait for the unit's timer.
	Step func(context.Context, *Daemon) (again bool, _ error)
	// Every is the pause between two steps.
	Every time.Duration
	// AlongsideEvery, if set, is the pause after which the job runs again while the unit's other jobs are still
	// running. They delay the timer, which counts from the end of the run.
	AlongsideEvery time.Duration
	// RetryFor is how long after the last success a failed step is repeated.
	RetryFor time.Duration
	// Retrying, if set, gets each error after which the job continues.
	Retrying func(error)
	// Stop, if set, ends what the steps have left running.
	Stop func()
}

// Runner runs the jobs of one unit.
type Runner struct {
	Dial Dialer
	// Pause is the time between two attempts to dial.
	Pause time.Duration
	// IsStopped reports whether Dial has failed because the daemon is starting, stopping or stopped.
	IsStopped func(ctx context.Context, dialErr error) bool
}

// Run runs jobs concurrently, until all have ended. They share one connection, so only a job that runs
// alone may call Daemon.Refresh. Neither a stopped daemon nor an interruption is an error, because
// the units stop with the daemon's, and the daemon itself reports missing results.
func (r Runner) Run(ctx context.Context, jobs ...Job) error {
	d, err := r.connect(ctx, jobs[0])
	if d == nil {
		return err
	}
	defer d.Close()

	failures := make([]error, len(jobs))
	othersRun, othersEnded := context.WithCancel(ctx)
	var running, alongside sync.WaitGroup
	for i, job := range jobs {
		if job.AlongsideEvery == 0 {
			running.Go(func() { failures[i] = job.run(ctx, d) })
			continue
		}
		alongside.Go(func() {
			for again := true; again; again = timers.Sleep(othersRun, job.AlongsideEvery) {
				failures[i] = job.run(ctx, d)
			}
		})
	}
	running.Wait()
	othersEnded()
	alongside.Wait()
	return errors.Join(failures...)
}

// connect returns nil without an error if the run is to be skipped.
func (r Runner) connect(ctx context.Context, job Job) (*Daemon, error) {
	deadline := time.Now().Add(dialAttempts * r.Pause)
	hasTimer := job.RetryFor != Forever
	for {
		d, err := r.Dial(ctx)
		switch {
		case err == nil:
			return d, nil
		case hasTimer && r.IsStopped(ctx, err), ctx.Err() != nil:
			return nil, nil
		case hasTimer && time.Now().After(deadline):
			return nil, fmt.Errorf("the scheduled run was skipped, because kineshim is unreachable: %w", err)
		}

		job.noteRetry(err)
		timers.Sleep(ctx, r.Pause)
	}
}

func (j Job) run(ctx context.Context, d *Daemon) error {
	if j.Stop != nil {
		defer j.Stop()
	}

	for lastSuccess := time.Now(); ctx.Err() == nil; timers.Sleep(ctx, j.Every) {
		again, err := j.Step(ctx, d)
		switch {
		case ctx.Err() != nil, err == nil && !again:
			return nil
		case err == nil:
			lastSuccess = time.Now()
		case time.Since(lastSuccess) >= j.RetryFor:
			return err
		default:
			j.noteRetry(err)
		}
	}
	return nil
}

func (j Job) noteRetry(err error) {
	if j.Retrying != nil {
		j.Retrying(err)
	}
}
