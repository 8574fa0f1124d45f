package optional

import (
	"context"
	"fmt"
	"runtime/pprof"
	"sync/atomic"
	"time"
)

// State says whether a part runs.
type State int32

const (
	Running State = iota
	// LeftOut means that none of the part's code runs.
	LeftOut
	// Retrying means that it runs again, and that a single crash would leave it out.
	Retrying
)

// Part is an optional part. All of its code must run through Run, Do or Registrar. It is safe for
// concurrent use.
type Part struct {
	name    string
	set     *Set
	labeled context.Context
	// record is the part's history at the daemon's start.
	record record
	state  atomic.Int32
	// retried is closed when a part that was left out may run.
	retried chan struct{}
}

// Name returns the name that Open was given.
func (p *Part) Name() string { return p.name }

// State doesn't block. A part that runs is never left out before the next start.
func (p *Part) State() State { return State(p.state.Load()) }

func (p *Part) setState(s State) { p.state.Store(int32(s)) }

// IsSuspect reports whether the part was left out after crashes whose traces didn't name it.
func (p *Part) IsSuspect() bool { return p.record.Suspect }

// RetryAt returns the earliest time of the part's retry. It is zero once that has passed.
func (p *Part) RetryAt() time.Time {
	if !p.record.RetryAt.After(p.set.now()) {
		return time.Time{}
	}
	return p.record.RetryAt
}

// until says for how long the part is left out.
func (p *Part) until() string {
	if at := p.RetryAt(); !at.IsZero() {
		return "until at least " + at.UTC().Format("2006-01-02 15:04 MST")
	}
	return "until it is retried"
}

// Run calls the part's main function, after the wait for its retry if it is left out. It returns
// once ctx is canceled, or earlier if f does.
func (p *Part) Run(ctx context.Context, f func(context.Context)) {
	if p.State() == LeftOut {
		select {
		case <-p.retried:
		case <-ctx.Done():
			return
		}
	}
	p.Do(func() { f(ctx) })
}

// Do calls the part's code on a goroutine of the core, and reports whether it has: it doesn't while
// the part is left out. The goroutine has no label afterwards, so a part that calls code with a Do
// in it must use Outside.
func (p *Part) Do(f func()) bool {
	if p.State() == LeftOut {
		return false
	}

	// Neither pprof.Do nor defer will do: deferred calls run before a panic's trace is printed.
	pprof.SetGoroutineLabels(p.labeled)
	f()
	pprof.SetGoroutineLabels(context.Background())
	return true
}

// Get is Do for a function with a result. That is the zero value while the part is left out.
func Get[T any](p *Part, f func() T) (result T) {
	p.Do(func() { result = f() })
	return result
}

// Outside calls code that isn't the part's, from within Run or Do.
func (p *Part) Outside(f func()) {
	pprof.SetGoroutineLabels(context.Background())
	f()
	pprof.SetGoroutineLabels(p.labeled)
}

// Refusal is the message for a request that needs the part while it is left out. It names the
// server, because the other one may pass it on.
func (p *Part) Refusal() string {
	why := "has crashed repeatedly"
	if p.IsSuspect() {
		why = "may have caused repeated crashes"
	}
	return fmt.Sprintf("the part %q %s on %s, and is left out %s: see shimctl status",
		p.name, why, p.set.server, p.until())
}
