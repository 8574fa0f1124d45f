package backups

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"reflect"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/volumes"
	"kineshim/volumes/capture"
	"kineshim/volumes/kept"
	"kineshim/volumes/restic"
)

const (
	// pollEvery limits how long the conditions are unknown after a restart of the daemon.
	pollEvery = 10 * time.Second
	// patience is how long an idle run waits for Kubernetes, as after a boot.
	patience = time.Minute
	// forecastGrace is how long the recovery's forecast outlasts failed reads, as during a failover.
	forecastGrace = 3 * pollEvery
	// recoveryKey names the recovery among the jobs.
	recoveryKey = "recovery"
)

// scheduler is one scheduled run. Only Run's goroutine uses running.
type scheduler struct {
	Server
	log    func(error)
	queues [len(queueLimits) + 1]chan struct{}
	// running has the jobs by their claim's UID, upkeepKey or recoveryKey. Each sends that to done.
	running map[string]bool
	done    chan string
	// awaitsRecovery keeps the run going, because the timer would add up to a minute.
	awaitsRecovery bool
	// failingSince is when the reads for the forecast began to fail. It is zero while they succeed.
	failingSince time.Time
	// sparesForecast keeps the run going until that failure has ended, or has been reported.
	sparesForecast bool
}

// Run starts the work that is due, and keeps doing so and reporting until none is left. Uploads continue
// while the daemon or Kubernetes is down. They stop if backups are turned off, or move elsewhere.
func (s Server) Run(ctx context.Context, report func([]health.Condition), log func(error)) {
	ctx, cancel := context.WithCancel(ctx)
	r := scheduler{Server: s, log: log, running: map[string]bool{}, done: make(chan string)}
	for i := range r.queues {
		r.queues[i] = make(chan struct{}, 1)
	}
	r.loop(ctx, report)
	cancel()
	for range r.running {
		<-r.done
	}
}

func (r *scheduler) loop(ctx context.Context, report func([]health.Condition)) {
	began := time.Now()
	repository := ""
	for start := true; ctx.Err() == nil; {
		st, err := r.Observe(ctx)
		r.logFailure(ctx, "delete kept copies", r.sweepKept(st, err))
		r.logFailure(ctx, "record the inherited losses", r.rememberLosses(st, err))
		switch {
		case err != nil:
			report(r.spareForecast(Unobserved(err), err))
		case repository != "" && repository != st.repository():
			return
		default:
			repository = st.repository()
			report(r.Conditions(ctx, st))
			r.watchRecovery(ctx, st, report, start)
			if start {
				r.startDue(ctx, st)
			}
		}

		idle := len(r.running) == 0 && !r.awaitsRecovery && !r.sparesForecast
		finished := idle && (err == nil || time.Since(began) > patience)
		if finished || errors.Is(err, ErrOff) {
			return
		}
		select {
		case key := <-r.done:
			delete(r.running, key)
			start = false // a job that can't even record its attempt must not spin
		case <-time.After(pollEvery):
			start = true
		case <-ctx.Done():
		}
	}
}

func (r *scheduler) watchRecovery(ctx context.Context, st State, report func([]health.Condition), mayStart bool) {
	if r.Recovery == nil {
		return
	}

	conditions, due, expected, err := r.Recovery.Watch(ctx, st.Volumes, st.Known)
	report(r.spareForecast(conditions, err))
	r.awaitsRecovery = expected
	if due && mayStart {
		r.start(ctx, recoveryKey, "recover applications", func() error { return r.Recovery.Run(ctx) })
	}
}

// spareForecast omits the recovery's forecast during a brief failure, so that the daemon keeps the last
// one. Without a forecast, the alarm advises a manual restore of what is about to be recovered.
func (r *scheduler) spareForecast(all []health.Condition, err error) []health.Condition {
	failed := r.Recovery != nil && err != nil && !errors.Is(err, ErrOff)
	if !failed {
		r.failingSince = time.Time{}
	} else if r.failingSince.IsZero() {
		r.failingSince = time.Now()
	}

	r.sparesForecast = failed && time.Since(r.failingSince) < forecastGrace
	if !r.sparesForecast {
		return all
	}
	return health.Report(all).Where(func(c health.Condition) bool {
		return c.Code != healthcode.VolumeRecoveryUnready && c.Code != healthcode.VolumeRecoveryLapsed
	})
}

func (r *scheduler) startDue(ctx context.Context, st State) {
	if err := r.republish(ctx, st); err != nil {
		r.log(err)
	}
	before := len(r.running)
	r.startMove(ctx)
	r.startBackups(ctx, st)
	if st.upkeepIsDue() && len(r.running) == before && !r.running[recoveryKey] { // they would be in each other's way
		r.start(ctx, upkeepKey, "check the backups", func() error { return r.Maintain(ctx, false) })
	}
}

func (r *scheduler) start(ctx context.Context, key, what string, job func() error) {
	if r.running[key] {
		return
	}
	r.running[key] = true
	go func() {
		r.logFailure(ctx, what, job())
		r.done <- key
	}()
}

func (r *scheduler) logFailure(ctx context.Context, what string, err error) {
	if err != nil && ctx.Err() == nil && !errors.Is(err, volumes.ErrUnused) && !errors.Is(err, restic.ErrLocked) {
		r.log(fmt.Errorf("%s: %w", what, err))
	}
}

// republish stores what only this server knows: the datastore was unavailable, or has been restored.
func (r *scheduler) republish(ctx context.Context, st State) error {
	published, err := volumes.LoadCatalog(ctx, r.KV)
	for _, v := range st.Volumes {
		if r.running[v.UID] && v.PlannedLoss() > 0 { // it must not get ahead of its application's other claims
			continue
		}

		e := published[v.UID]
		e.Merge(st.Known[v.UID])
		if err == nil && !reflect.DeepEqual(e, published[v.UID]) {
			err = volumes.Publish(ctx, r.KV, e)
		}
	}
	return err
}

// tryLock returns the claim's lock, or nil if an operator's backup or restore has it.
func (s Server) tryLock(ctx context.Context, uid string) (*os.File, error) {
	ctx, giveUp := context.WithCancel(ctx)
	defer giveUp()

	lock, err := s.Host.Lock(ctx, uid, giveUp)
	if errors.Is(err, context.Canceled) {
		return nil, nil
	}
	return lock, err
}

// unlessLocked calls f with the claim's lock, unless an operator's backup or restore has it.
func (s Server) unlessLocked(ctx context.Context, uid string, f func() error) error {
	lock, err := s.tryLock(ctx, uid)
	if lock == nil {
		return err
	}
	defer lock.Close()
	return f()
}

// CleanUp thaws the pods of backups that were killed, and deletes kept copies if space is short.
// It needs neither the daemon nor Kubernetes.
func CleanUp(ctx context.Context, stateDir string) error {
	s := Server{Host: volumes.Host{StateDir: stateDir}}
	entries, err := os.ReadDir(s.workDir(""))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		if e.IsDir() && e.Name() != kept.DirName {
			err = errors.Join(err, s.unlessLocked(ctx, e.Name(), func() error { return capture.Cleanup(s.workDir(e.Name())) }))
		}
	}
	return errors.Join(err, kept.In(s.Host.StateDir).Trim())
}
