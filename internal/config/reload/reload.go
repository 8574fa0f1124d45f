// Package reload changes the configuration of a running daemon. It compares the old configuration
// with the new one, and calls the parts whose keys have changed. Keys that no part has registered
// keep their values until the next restart.
package reload

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"kineshim/internal/config"
	"kineshim/internal/process/lifecycle"
	"kineshim/internal/timers"
)

// retryDelay is the pause before a part that failed gets its configuration again.
const retryDelay = 5 * time.Second

// ErrNotRunning means that the daemon is starting or stopping.
var ErrNotRunning = errors.New("the service is starting or stopping: try again")

// ErrInProgress, from Part.Apply, means that the part is slow, but hasn't failed.
var ErrInProgress = errors.New("the configuration is still being applied")

// ErrRestartNeeded is the problem of keys that no part can apply. A rolling restart of 0.7.0 looks for its
// text, so that must not change.
var ErrRestartNeeded = errors.New("the service must be restarted to apply")

// Options configure a Reloader for the configuration type T.
type Options[T any] struct {
	// Load reads and validates the file. The strings are warnings.
	Load func(context.Context) (T, []string, error)
	// Validate checks a mix of old and new values.
	Validate func(T) error
	// Override, if not nil, applies the cluster settings. The strings are warnings.
	Override func(T) (T, []string)
	// Rescan, if not nil, applies changes in the data directory, on request and with each reload.
	Rescan func() (Outcome, error)
	Log    *slog.Logger
}

// Part is something in a daemon that can change while it runs.
type Part[T any] struct {
	// Keys are the keys, or whole sections, that it depends on.
	Keys []string
	// Filter, if not nil, returns those of the changed keys that need no restart.
	Filter func(ctx context.Context, changed []string) []string
	// Apply puts the configuration into effect. After an error, it is called again.
	Apply func(context.Context, T) error

	err error // of the last Apply
}

// Reloader holds a daemon's configuration. It is safe for concurrent use. Parts are added while the
// daemon starts, and changes are applied only between Start and its stop.
type Reloader[T any] struct {
	o     Options[T]
	state atomic.Pointer[state[T]]
	retry chan struct{} // capacity 1

	mu     sync.Mutex // held during a change; guards the fields below
	parts  []*Part[T]
	active bool
}

type state[T any] struct {
	// file has the file's values that are in effect, and current also the cluster settings.
	file, current T
	// pending are the keys that wait for a restart.
	pending  []string
	problems []error
	// unavailable has the error of each part whose port is unavailable, by the section of its first key.
	unavailable map[string]error
}

// New returns a Reloader for a daemon that starts with the values in file.
func New[T any](file T, o Options[T]) *Reloader[T] {
	if o.Override == nil {
		o.Override = func(cfg T) (T, []string) { return cfg, nil }
	}
	r := &Reloader[T]{o: o, retry: make(chan struct{}, 1)}
	current, _ := o.Override(file) // Start logs the warnings
	r.state.Store(&state[T]{file: file, current: current})
	return r
}

// Current returns the configuration that is in effect.
func (r *Reloader[T]) Current() T { return r.state.Load().current }

// File returns it without the cluster settings.
func (r *Reloader[T]) File() T { return r.state.Load().file }

// Problems returns what is configured but not in effect. It doesn't block.
func (r *Reloader[T]) Problems() []error {
	s := r.state.Load()
	if len(s.pending) == 0 {
		return slices.Clone(s.problems)
	}
	return append(slices.Clone(s.problems), restartNeeded(s.pending))
}

// Warnings returns the texts of Problems.
func (r *Reloader[T]) Warnings() (all []string) {
	for _, err := range r.Problems() {
		all = append(all, err.Error())
	}
	return all
}

// UnavailablePorts returns why the parts of these sections can't listen. It doesn't block.
func (r *Reloader[T]) UnavailablePorts(sections ...string) (all []string) {
	for _, name := range sections {
		if err := r.state.Load().unavailable[name]; err != nil {
			all = append(all, err.Error())
		}
	}
	return all
}

func restartNeeded(keys []string) error {
	return fmt.Errorf("%w %s", ErrRestartNeeded, strings.Join(keys, ", "))
}

// Add registers a part. Parts are applied in the order in which they were added.
func (r *Reloader[T]) Add(p Part[T]) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.parts = append(r.parts, &p)
}

// Restartable returns a component that is stopped and started again when one of the keys changes.
// An unavailable port doesn't keep the daemon from starting; see lifecycle.Group.RetryListen. Nor
// does any failure if the cluster settings have changed those keys, because they can only be
// corrected while it runs.
func (r *Reloader[T]) Restartable(start lifecycle.Component, keys ...string) lifecycle.Component {
	return func(ctx context.Context) (func() error, error) {
		var stop func() error
		halt := func() (err error) {
			if stop != nil {
				err, stop = stop(), nil
			}
			return err
		}
		p := Part[T]{Keys: keys, Apply: func(context.Context, T) error {
			stopErr := halt()
			var err error
			stop, err = start(ctx)
			return errors.Join(stopErr, err)
		}}
		s := r.state.Load()
		fromFile := len(p.concerns(config.Changed(s.file, s.current))) == 0
		if p.err = p.Apply(ctx, s.current); p.err != nil && fromFile && !lifecycle.PortUnavailable(p.err) {
			return nil, p.err
		}
		r.Add(p)
		return halt, nil
	}
}

// concerns returns the keys that the part depends on.
func (p *Part[T]) concerns(keys []string) []string {
	return slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return !config.Under(key, p.Keys...) })
}

// Start is the component that enables changes, and retries failed parts. It must start after all
// parts, so that it stops before them.
func (r *Reloader[T]) Start(context.Context) (stop func() error, err error) {
	ctx, cancel := context.WithCancel(context.Background())
	r.setActive(true)
	var retrying sync.WaitGroup
	retrying.Go(func() {
		for {
			r.Refresh(ctx) // at first, for cluster settings that arrived during the start
			select {
			case <-r.retry:
			case <-ctx.Done():
			}
			if !timers.Sleep(ctx, retryDelay) {
				return
			}
		}
	})
	return func() error {
		cancel()
		r.setActive(false)
		retrying.Wait()
		return nil
	}, nil
}

func (r *Reloader[T]) setActive(active bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.active = active
}

// Refresh applies changed cluster settings. It doesn't read the file. Failures appear in Warnings.
func (r *Reloader[T]) Refresh(ctx context.Context) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.active {
		s := r.state.Load()
		r.apply(ctx, s.file, s.pending)
	}
}

// Reload reads the file and applies what it can. It returns lines for the operator. If the file is
// invalid, nothing changes.
func (r *Reloader[T]) Reload(ctx context.Context) ([]string, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.active {
		return nil, ErrNotRunning
	}
	want, warnings, err := r.o.Load(ctx)
	if err != nil {
		r.o.Log.Error("reload failed; the configuration is unchanged", "error", err)
		return nil, fmt.Errorf("nothing was changed: %w", err)
	}
	old := r.File()
	file := config.WithKeys(old, want, r.reloadable(ctx, config.Changed(old, want))...)
	if r.o.Validate(file) != nil { // the new values depend on one that needs a restart
		file = old
	}
	pending := config.Changed(file, want)
	applied, failed := r.apply(ctx, file, pending)
	if len(pending) > 0 {
		r.o.Log.Warn("some configuration changes need a restart", "keys", strings.Join(pending, ","))
	}
	overridden := slices.DeleteFunc(config.Changed(old, file), func(k string) bool { return slices.Contains(applied, k) })
	lines := describe(warnings, applied, overridden, pending)
	return lines, errors.Join(failed...)
}

func describe(warnings, applied, overridden, pending []string) (lines []string) {
	for _, w := range warnings {
		lines = append(lines, "warning: "+w)
	}
	if len(applied) > 0 {
		lines = append(lines, "applied "+strings.Join(applied, ", "))
	}
	if len(overridden) > 0 {
		lines = append(lines, "the cluster settings (shimctl config get) override "+strings.Join(overridden, ", "))
	}
	if len(pending) > 0 {
		lines = append(lines, restartNeeded(pending).Error())
	}
	if len(applied)+len(overridden)+len(pending) == 0 {
		lines = append(lines, "the running service already has this configuration")
	}
	return lines
}

// reloadable returns the changed keys that some part can apply.
func (r *Reloader[T]) reloadable(ctx context.Context, changed []string) (all []string) {
	for _, p := range r.parts {
		keys := p.concerns(changed)
		if p.Filter != nil && len(keys) > 0 {
			keys = p.Filter(ctx, keys)
		}
		all = append(all, keys...)
	}
	return all
}

// apply makes file, with the cluster settings, the current configuration. r.mu must be held.
func (r *Reloader[T]) apply(ctx context.Context, file T, pending []string) (changed []string, failed []error) {
	old := r.state.Load()
	current, warnings := r.o.Override(file)
	changed = config.Changed(old.current, current)
	r.state.Store(&state[T]{file, current, pending, old.problems, old.unavailable}) // first: parts read Current
	unavailable := map[string]error{}
	for _, p := range r.parts {
		if p.err != nil || len(p.concerns(changed)) > 0 {
			p.err = p.Apply(ctx, current)
		}
		if errors.Is(p.err, ErrInProgress) {
			failed = append(failed, p.err)
		} else if p.err != nil {
			failed = append(failed, fmt.Errorf("applying the configuration failed; retrying: %w", p.err))
		}
		if lifecycle.PortUnavailable(p.err) {
			section, _, _ := strings.Cut(p.Keys[0], ".")
			unavailable[section] = p.err
		}
	}

	var problems []error
	for _, w := range warnings {
		problems = append(problems, errors.New(w))
	}
	problems = append(problems, failed...)
	r.state.Store(&state[T]{file, current, pending, problems, unavailable})

	if len(changed) > 0 {
		r.o.Log.Info("configuration changed", "keys", strings.Join(changed, ","))
	}
	for _, err := range problems {
		isLogged := slices.ContainsFunc(old.problems, func(o error) bool { return o.Error() == err.Error() })
		if !isLogged {
			r.o.Log.Warn("part of the configuration is not in effect", "problem", err.Error())
		}
	}
	if len(failed) > 0 {
		select {
		case r.retry <- struct{}{}:
		default:
		}
	}
	return changed, failed
}
