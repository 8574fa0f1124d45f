// Package lifecycle starts the components of a daemon in order, and stops them in reverse order.
package lifecycle

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"syscall"
	"time"

	"kineshim/internal/process/service"
	"kineshim/internal/timers"
)

// Component starts one part of a daemon. It returns a function that stops the part, or nil.
type Component func(context.Context) (stop func() error, err error)

// Group is the running components of a daemon. One goroutine calls Start, Stop and Err; the other
// methods are safe for concurrent use.
type Group struct {
	log   *slog.Logger
	fail  context.CancelCauseFunc
	stops []func() error
	err   error
}

// New returns an empty group, and a context that is canceled when the group fails.
func New(ctx context.Context, log *slog.Logger) (*Group, context.Context) {
	ctx, fail := context.WithCancelCause(ctx)
	return &Group{log: log, fail: fail}, ctx
}

// Start starts the components in order, up to the first error. Call Stop in either case.
func (g *Group) Start(ctx context.Context, components ...Component) error {
	for _, start := range components {
		stop, err := start(ctx)
		if err != nil {
			return err
		}
		if stop != nil {
			g.stops = append(g.stops, stop)
		}
	}
	return nil
}

// Stop stops the components in reverse order, so that none outlives one that it depends on. It
// returns their errors, joined to cause.
func (g *Group) Stop(cause error) error {
	defer g.fail(nil)
	g.err = cause
	for _, stop := range slices.Backward(g.stops) {
		g.err = errors.Join(g.err, stop())
	}
	return g.err
}

// Err returns what Stop has collected so far. It is for stop functions.
func (g *Group) Err() error { return g.err }

// Fail cancels the group's context with err as the cause.
func (g *Group) Fail(err error) { g.fail(err) }

// Go runs f until stop is called, which returns f's error. If f returns earlier, the group fails.
func (g *Group) Go(f func(context.Context) error) (stop func() error) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() {
		err := f(ctx)
		if ctx.Err() == nil {
			g.fail(errors.Join(errors.New("a component has stopped unexpectedly"), err))
		}
		done <- err
	}()
	return func() error {
		cancel()
		return <-done
	}
}

// Task returns a component that runs f with Go.
func (g *Group) Task(f func(context.Context) error) Component {
	return func(context.Context) (func() error, error) { return g.Go(f), nil }
}

// Worker is like Task, for a function that can't fail and may return early.
func (g *Group) Worker(f func(context.Context)) Component {
	return g.Task(func(ctx context.Context) error {
		f(ctx)
		<-ctx.Done()
		return nil
	})
}

// optionalStopTimeout is how long a stop waits for an optional part.
const optionalStopTimeout = 8 * time.Second

// Part is an *optional.Part, which decides whether and when its function runs.
type Part interface {
	Name() string
	Run(context.Context, func(context.Context))
}

// Optional is like Worker, for work that the datastore doesn't need and that depends on other
// machines or programs. If it doesn't stop in time, the others stop without it.
func (g *Group) Optional(part Part, f func(context.Context)) Component {
	return func(ctx context.Context) (func() error, error) {
		stop, err := g.Worker(func(ctx context.Context) { part.Run(ctx, f) })(ctx)
		return func() error {
			stopped := make(chan error, 1)
			go func() { stopped <- stop() }()
			select {
			case err := <-stopped:
				return err
			case <-time.After(optionalStopTimeout):
				g.log.Warn("a component doesn't stop; continuing without it", "component", part.Name())
				return nil
			}
		}, err
	}
}

// RaisePriority is a component that raises the process's scheduling priority and keeps it raised.
func (g *Group) RaisePriority(ctx context.Context) (stop func() error, err error) {
	if !service.RaisePriority(g.log) {
		return nil, nil
	}
	return g.Worker(func(ctx context.Context) { service.KeepPriority(ctx, g.log) })(ctx)
}

// listenRetry is the delay between attempts to listen on an unavailable port.
const listenRetry = 5 * time.Second

// PortUnavailable reports whether err is about a port in use. An absent address is no error, because
// listeners wait for it; see package hostcache.
func PortUnavailable(err error) bool { return errors.Is(err, syscall.EADDRINUSE) }

// RetryListen wraps a component so that an unavailable port doesn't prevent startup: it retries in
// the background. The datastore must not depend on an optional port, which a system update could
// occupy on both servers.
func (g *Group) RetryListen(start Component) Component {
	return func(ctx context.Context) (stop func() error, err error) {
		stop, err = start(ctx)
		if !PortUnavailable(err) {
			return stop, err
		}
		g.log.Error("can't listen: retrying until the port is free", "error", err, "retryAfter", listenRetry)
		return g.Go(func(ctx context.Context) error {
			for timers.Sleep(ctx, listenRetry) {
				stop, err := start(ctx)
				if err != nil {
					g.log.Debug("still can't listen", "error", err)
					continue
				}
				g.log.Info("the port is free: listening")
				<-ctx.Done()
				return stop()
			}
			return nil
		}), nil
	}
}
