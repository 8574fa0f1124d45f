package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kineshim/internal/timers"
	"kineshim/volumes"
	"kineshim/volumes/restore"
)

const (
	// The delay after a failure doubles from firstRetry to cheapRetry. It continues to lastRetry only
	// after wasted downloads, because each further attempt may download everything again.
	firstRetry, cheapRetry, lastRetry = 15 * time.Second, time.Minute, time.Hour
	// checkEvery is how often a Run looks for retries that are due, as the scheduled run does between
	// two.
	checkEvery = 10 * time.Second
	// gatherFor is how long the results of Watch stand during a Run, so that one alarm names all of
	// the applications that are quick to recover.
	gatherFor = time.Minute
)

// attempt is one try at recovering an application.
type attempt struct {
	candidate
	bytes int64
	// items are those of its plan, once it has one. Recoverer.mu guards them.
	items restore.Application

	extractionStarted, extractionFailed bool
	// finishedBytes is the size of the claims that are extracted, and currentBytes the download of the next one.
	finishedBytes, currentBytes atomic.Int64
}

// observing returns an Extractor that records its use in the attempt.
func (a *attempt) observing(x restore.Extractor) restore.Extractor {
	extract := x.Extract
	x.Extract = func(ctx context.Context, b volumes.Backup, dir string) error {
		err := extract(ctx, b, dir)
		a.extractionStarted, a.extractionFailed = true, err != nil
		a.currentBytes.Store(0)
		a.finishedBytes.Add(b.Bytes)
		return err
	}
	return x
}

// percent compares the download with the size of the files, so it lags behind for files that compress well.
func (a *attempt) percent() int {
	done := a.finishedBytes.Load() + a.currentBytes.Load()
	return int(min(99, 100*done/max(1, a.bytes)))
}

// wasted reports whether the attempt has downloaded files that the next one may have to download
// again.
func (a *attempt) wasted(err error) bool {
	abandoned := errors.Is(err, restore.ErrCalledOff) || errors.Is(err, restore.ErrSourceAlive)
	return a.extractionFailed || (a.extractionStarted && abandoned)
}

// failure is the outcome of an application's last attempt.
type failure struct {
	err   error
	at    time.Time
	delay time.Duration
	// backoff is the delay after its last wasted download.
	backoff time.Duration
}

func (last failure) next(err error, wasted bool) failure {
	f := failure{err: err, at: time.Now(), backoff: last.backoff}
	f.delay = min(cheapRetry, max(firstRetry, 2*last.delay))
	if wasted {
		f.backoff = min(lastRetry, max(firstRetry, 2*last.backoff))
		f.delay = f.backoff
	}
	return f
}

// wait describes the delay. Those above a minute are whole minutes.
func (last failure) wait() string {
	if last.delay <= time.Minute {
		return "a minute"
	}
	return fmt.Sprintf("%.0f minutes", last.delay.Minutes())
}

// isDue requires mu.
func (r *Recoverer) isDue(f facts, c candidate) bool {
	last := r.failures[c.String()]
	return (c.resumes || f.permits(c)) && time.Since(last.at) >= last.delay && !r.isRunning(c)
}

// isRunning reports whether an attempt has one of the candidate's claims. It requires mu.
func (r *Recoverer) isRunning(c candidate) bool { return slices.ContainsFunc(c.claims, r.isAttempted) }

// isAttempted is isRunning for one claim.
func (r *Recoverer) isAttempted(v volumes.Volume) bool {
	return slices.ContainsFunc(r.running, func(a *attempt) bool { return slices.Contains(a.refs(), v.Ref()) })
}

// isGathering reports whether the last results of Watch must stand. It requires mu.
func (r *Recoverer) isGathering() bool { return !r.began.IsZero() && time.Since(r.began) < gatherFor }

// settled leaves out the claims that an attempt may be changing. It requires mu.
func (r *Recoverer) settled(all []volumes.Volume) []volumes.Volume {
	return slices.DeleteFunc(slices.Clone(all), r.isAttempted)
}

// Run recovers the applications that are due, the smallest first, and continues after one has
// failed. It returns the last error of each.
func (r *Recoverer) Run(ctx context.Context) error {
	r.setBegan(time.Now())
	defer r.setBegan(time.Time{})

	failed := errorsByName{}
	r.runDue(ctx, failed)

	var all error
	for _, name := range slices.Sorted(maps.Keys(failed)) {
		all = errors.Join(all, failed[name])
	}
	return all
}

// errorsByName has a Run's errors by candidate, and under "" that of reading the cluster.
type errorsByName map[string]error

func (r *Recoverer) setBegan(t time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.began = t
}

// runDue attempts each application once that is due, and smaller than those that are running.
func (r *Recoverer) runDue(ctx context.Context, failed errorsByName) {
	tried := map[string]bool{}
	for ctx.Err() == nil {
		f, err := r.observe(ctx)
		if err != nil {
			failed[""] = err
			return
		}

		a, beside := r.startNext(f, tried)
		if a == nil {
			return
		}
		tried[a.String()] = true

		if err := r.try(ctx, f, a, beside, failed); err != nil {
			failed[a.String()] = err
		}
	}
}

func (r *Recoverer) try(ctx context.Context, f facts, a *attempt, beside restore.Application,
	failed errorsByName) error {
	stop := r.runSmallerMeanwhile(ctx, failed)
	defer stop()

	err := r.recover(ctx, f, a, beside)
	r.record(a, err)
	return err
}

// runSmallerMeanwhile keeps a long download from delaying the retries of smaller applications. stop
// lets their current attempts finish. Until it has returned, the caller must not use failed.
func (r *Recoverer) runSmallerMeanwhile(ctx context.Context, failed errorsByName) (stop func()) {
	waiting, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() {
		for timers.Sleep(waiting, checkEvery) {
			r.runDue(ctx, failed)
		}
	})

	return func() {
		cancel()
		running.Wait()
	}
}

// startNext returns nil if nothing is due. beside has the claims of the attempts that are running.
func (r *Recoverer) startNext(f facts, tried map[string]bool) (_ *attempt, beside restore.Application) {
	candidates := f.candidates()

	r.mu.Lock()
	defer r.mu.Unlock()

	due := slices.DeleteFunc(candidates, func(c candidate) bool { return tried[c.String()] || !r.isDue(f, c) })
	if len(due) == 0 {
		return nil, nil
	}
	smallest := slices.MinFunc(due, func(a, b candidate) int { return cmp.Compare(f.bytes(a), f.bytes(b)) })
	next := &attempt{candidate: smallest, bytes: f.bytes(smallest)}

	for _, a := range r.running {
		isPlanned := a.items != nil // until then, the space that it needs is unknown
		if a.bytes <= next.bytes || !isPlanned {
			return nil, nil
		}
		beside = append(beside, a.items...)
	}

	r.running = append(r.running, next)
	return next, beside
}

// record ends an attempt.
func (r *Recoverer) record(a *attempt, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.running = slices.DeleteFunc(r.running, func(other *attempt) bool { return other == a })
	if err != nil {
		if r.failures == nil {
			r.failures = map[string]failure{}
		}
		r.failures[a.String()] = r.failures[a.String()].next(err, a.wasted(err))
		return
	}

	delete(r.failures, a.String())
	if time.Since(r.ranAt) >= daemonLag {
		r.restored = nil
	}
	r.restored, r.ranAt = append(r.restored, a.Workloads...), time.Now()
}
