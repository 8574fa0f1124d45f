package backups

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"time"

	"kineshim/internal/fsutil"
	"kineshim/internal/health"
	"kineshim/volumes"
	"kineshim/volumes/capture"
	"kineshim/volumes/restic"
)

const (
	// interval leaves time for the timer, so that backups start at most an hour apart.
	interval = 58 * time.Minute
	// retryBackup applies until the backup is old. Each attempt may pause the pods.
	retryBackup = 10 * time.Minute
	// pollEvery limits how long the conditions are unknown after a restart of the daemon.
	pollEvery = 10 * time.Second
	// patience is how long an idle run waits for Kubernetes, as after a boot.
	patience = time.Minute
)

// queueLimits sort volumes into queues by their changed bytes. Each queue uploads one volume at a time,
// so a volume never waits for a much larger one.
var queueLimits = [...]int64{1 << 30, 32 << 30}

// scheduler is one scheduled run. Only Run's goroutine uses running.
type scheduler struct {
	Server
	log    func(error)
	queues [len(queueLimits) + 1]chan struct{}
	// running has the jobs by their claim's UID, or upkeepKey. Each sends that to done.
	running map[string]bool
	done    chan string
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
		switch {
		case err != nil:
			report(Unobserved(err))
		case repository != "" && repository != st.repository():
			return
		default:
			repository = st.repository()
			report(r.Conditions(ctx, st))
			if start {
				r.startDue(ctx, st)
			}
		}
		if errors.Is(err, ErrOff) || len(r.running) == 0 && (err == nil || time.Since(began) > patience) {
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

func (r *scheduler) startDue(ctx context.Context, st State) {
	if err := r.republish(ctx, st); err != nil {
		r.log(err)
	}
	before := len(r.running)
	for _, v := range st.Volumes {
		if r.Covers(v) == nil && (r.isDue(st, v) || r.hasUnreportedLoss(st.Known[v.UID], v.Path)) {
			r.start(ctx, v.UID, "back up "+v.Ref(), func() error { return r.backUpInTurn(ctx, st, v) })
		}
	}
	if st.upkeepIsDue() && len(r.running) == before { // a new backup would be in its way
		r.start(ctx, upkeepKey, "check the backups", func() error { return r.Maintain(ctx, false) })
	}
}

func (r *scheduler) start(ctx context.Context, key, what string, job func() error) {
	if r.running[key] {
		return
	}
	r.running[key] = true
	go func() {
		err := job()
		if err != nil && ctx.Err() == nil && !errors.Is(err, volumes.ErrUnused) && !errors.Is(err, restic.ErrLocked) {
			r.log(fmt.Errorf("%s: %w", what, err))
		}
		r.done <- key
	}()
}

// republish stores what only this server knows: the datastore was unavailable, or has been restored.
func (s Server) republish(ctx context.Context, st State) error {
	published, err := volumes.LoadCatalog(ctx, s.KV)
	for _, v := range st.Volumes {
		e := published[v.UID]
		e.Merge(st.Known[v.UID])
		if err == nil && !reflect.DeepEqual(e, published[v.UID]) {
			err = volumes.Publish(ctx, s.KV, e)
		}
	}
	return err
}

// attempt returns the file whose time is that of the last scheduled attempt, and the content that it has
// unless the destination or the volume's source has changed since.
func (s Server) attempt(st State, v volumes.Volume) (path, content string) {
	return s.workDir(v.UID) + ".attempt", fmt.Sprintln(st.repository(), max(st.Known[v.UID].Source.Generation, 1))
}

func (s Server) isDue(st State, v volumes.Volume) bool {
	e := st.Known[v.UID]
	current := e.Last != nil && e.Last.Source == e.Source && e.Problem == "" && st.within(interval, e.Last.Time)
	path, want := s.attempt(st, v)
	content, readErr := os.ReadFile(path)
	info, statErr := os.Stat(path)
	switch {
	case readErr != nil || statErr != nil:
		return !current
	case string(content) != want:
		return true
	case e.Problem != "" && !st.isFresh(v):
		return !st.within(interval, info.ModTime())
	}
	return !current && !st.within(retryBackup, info.ModTime())
}

// hasUnreportedLoss reports whether a volume looks fine, although its source isn't at its path, as after a
// recovery. An attempt then reports that, with the remedy.
func (s Server) hasUnreportedLoss(e volumes.Entry, path string) bool {
	if e.Last == nil || e.Problem != "" {
		return false
	}
	found, err := fsutil.Within(pollEvery, "open", path, func(path string) (volumes.Source, error) {
		dir, err := s.Host.Open(path)
		if err != nil {
			return volumes.Source{}, err
		}
		defer dir.Close()
		return s.Host.Identify(dir)
	})
	return !errors.Is(err, fsutil.ErrStalled) && !found.Is(e.Source)
}

func (r *scheduler) backUpInTurn(ctx context.Context, st State, v volumes.Volume) error {
	path, content := r.attempt(st, v)
	var since time.Time
	if last := st.Known[v.UID].Last; last != nil && last.Time.After(st.upkeep.Began) && last.Time.Before(st.Now) {
		since = last.Time // otherwise, this repository may have none of its data
	}
	size, _ := Measure(ctx, r.Host, v.Path, since) // BackUp reports the error
	i, _ := slices.BinarySearch(queueLimits[:], size)
	select {
	case r.queues[i] <- struct{}{}:
		defer func() { <-r.queues[i] }()
	case <-ctx.Done():
		return ctx.Err()
	}
	return r.unlessLocked(ctx, v.UID, func() error {
		// First, so that a volume that gets this process killed doesn't starve the others.
		recorded := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(content), 0o600))
		_, err := r.BackUp(ctx, v.Claim, nil)
		return errors.Join(err, recorded)
	})
}

// unlessLocked calls f with the claim's lock, unless an operator's backup or restore has it.
func (s Server) unlessLocked(ctx context.Context, uid string, f func() error) error {
	ctx, giveUp := context.WithCancel(ctx)
	defer giveUp()
	lock, err := s.Host.Lock(ctx, uid, giveUp)
	if errors.Is(err, context.Canceled) {
		return nil
	}
	if err != nil {
		return err
	}
	defer lock.Close()
	return f()
}

// CleanUp thaws the pods of backups that were killed. It needs neither the daemon nor Kubernetes.
func CleanUp(ctx context.Context, stateDir string) error {
	s := Server{Host: volumes.Host{StateDir: stateDir}}
	entries, err := os.ReadDir(s.workDir(""))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		if e.IsDir() {
			err = errors.Join(err, s.unlessLocked(ctx, e.Name(), func() error { return capture.Cleanup(s.workDir(e.Name())) }))
		}
	}
	return err
}
