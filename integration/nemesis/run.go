package nemesis

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"kineshim/integration/harness/audit"
	"kineshim/integration/lab"
)

// Config describes a run. It ends after the first burst in which something was wrong.
type Config struct {
	lab.Options
	// Seed determines the bursts, and For how long new ones start, unless Plan replaces them.
	Seed uint64
	For  time.Duration
	Plan []Burst
	// Crowd are clients besides the trial's own; nil means the usual ones.
	Crowd []audit.Habits
	// breaking, if not nil, is called in each burst before the faults and violates a guarantee, to
	// prove that the checks notice.
	breaking func(t *lab.Trial) error
}

// Summary is the outcome of a run.
type Summary struct {
	Bursts, Faults, Epochs int
	Took                   time.Duration
	// Wrong lists the violations, each with its burst. If it is empty, all guarantees held.
	Wrong []string
}

func (s Summary) String() string {
	return fmt.Sprintf("%d bursts with %d faults in %s: %d failovers and switchovers (%.0f an hour), %d failures",
		s.Bursts, s.Faults, s.Took.Round(time.Second), s.Epochs,
		float64(s.Epochs)/max(s.Took, time.Second).Hours(), len(s.Wrong))
}

// dataSettings keep PostgreSQL's WAL small, so that growth shows.
const dataSettings = "postgres: {settings: {max_wal_size: 96MB, min_wal_size: 32MB}}\n"

// runner is a run in progress, on one cluster.
type runner struct {
	Config
	meter    meter
	logs     logs
	revision int64 // the last one of the previous burst
	sum      Summary
}

// Run runs the bursts. Violations are in the summary.
func Run(ctx context.Context, cfg Config) (Summary, error) {
	r := &runner{Config: cfg, meter: meter{}, logs: logs{}}
	if r.Crowd == nil {
		r.Crowd = usual
	}
	l := lab.Lab{Options: cfg.Options}
	l.Settings, l.Databases = dataSettings+cfg.Settings, true
	began := time.Now()
	var err error
	passes := func() bool { return err == nil && ctx.Err() == nil && len(r.sum.Wrong) == 0 }
	for n := 1; passes() && r.coolDown(n, began); n++ {
		name := fmt.Sprintf("burst%d", n)
		if r.Plan != nil {
			err = r.try(ctx, &l, n, name, r.Plan[n-1], "")
			continue
		}

		err = r.try(ctx, &l, n, name, Draw(r.Seed, uint64(n)), fmt.Sprintf("SEED=%d BURST=%d", r.Seed, n))
		if passes() && n%truncatesEvery == 0 {
			err = r.try(ctx, &l, n, name+"-wal", DrawTruncation(r.Seed, uint64(n)), "")
		}
	}
	r.sum.Took = time.Since(began)
	for _, w := range r.meter.grown() {
		r.sum.Wrong = append(r.sum.Wrong, "the whole run: "+w)
	}
	return r.sum, errors.Join(err, l.Close())
}

func (r *runner) coolDown(n int, began time.Time) bool {
	if r.Plan != nil {
		return n <= len(r.Plan)
	}
	return time.Since(began) < r.For
}

// try runs the n-th burst, and keeps the plan of one that fails. drawnBy are make's variables that
// draw it again, if there are any.
func (r *runner) try(ctx context.Context, l *lab.Lab, n int, name string, burst Burst, drawnBy string) error {
	again, command := "", "make nemesis"
	if r.RemoteWitness {
		command += " REMOTE=1"
	}
	if drawnBy != "" {
		again = drawnBy + " " + command + "   or   "
	}

	result := l.Try(ctx, name, burst.String(), nil, func(t *lab.Trial) { r.strike(t, n, burst) })
	if ctx.Err() != nil {
		return nil // it was interrupted
	}
	r.sum.Bursts++
	r.sum.Faults += len(burst)
	if result.Passed() {
		return nil
	}
	for _, f := range result.Failures {
		r.sum.Wrong = append(r.sum.Wrong, name+": "+f)
	}
	plan := filepath.Join(result.Kept, "plan.txt")
	fmt.Fprintf(r.Out, "to repeat: %sPLAN=%s %s\n", again, plan, command)
	return os.WriteFile(plan, []byte(burst.String()+"\n"), 0o644)
}
