package rootjob

import (
	"context"
	"slices"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

const (
	// Checks that haven't passed are repeated every recheckEvery for recheckFor, because most of them only
	// wait for k3s to start. After that, it is the timer's turn.
	recheckEvery, recheckFor = 5 * time.Second, 80 * time.Second
	// checksValidFor allows for the timer's interval and two slow runs.
	checksValidFor = 5 * time.Minute
)

// Check has the progress of one check during a run.
type Check struct {
	// Sparing means that a failure is confirmed, but not polled: devices lock accounts after failed logins,
	// and a certificate may be due for weeks.
	Sparing bool

	last    health.Report
	settled bool
}

// Settled reports whether the check needs no further attempt.
func (c *Check) Settled() bool { return c.settled }

// Record takes the conditions of an attempt, and returns those to submit: a pass at once, and anything else
// when the next attempt has confirmed it. It returns all or none, so that one problem turns into another
// without a gap.
func (c *Check) Record(now health.Report) health.Report {
	open := now.Where(func(one health.Condition) bool { return one.Status != health.OK })
	isUnconfirmed := slices.ContainsFunc(open, func(one health.Condition) bool {
		return c.last == nil || c.last.Get(one.Code, one.Subject).Status != one.Status
	})
	c.last = now
	if isUnconfirmed {
		return nil
	}

	c.settled = !slices.ContainsFunc(open, func(one health.Condition) bool {
		sparing := c.Sparing || healthcode.Lookup(one.Code).Impact == health.Notice // a notice may last for weeks
		return !one.Fails() || !sparing
	})
	return now
}

// CheckJob returns a job that repeats an attempt until all checks have settled, or the time is up. An attempt
// returns what Check.Record has returned, and whether its checks have settled. Only the last one's error counts.
func CheckJob(attempt func(context.Context, *Daemon) (_ health.Report, settled bool, _ error)) Job {
	deadline := time.Now().Add(recheckFor)
	return Job{Every: recheckEvery, Step: func(ctx context.Context, d *Daemon) (bool, error) {
		ready, settled, failure := attempt(ctx, d)
		if len(ready) > 0 {
			if err := d.Submit(ctx, checksValidFor, ready...); err != nil {
				return false, err
			}
		}

		if settled || !time.Now().Before(deadline) {
			return false, failure
		}
		return true, nil
	}}
}
