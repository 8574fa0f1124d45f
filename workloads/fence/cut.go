package fence

import (
	"context"
	"errors"
	"time"

	"kineshim/internal/timers"
)

const (
	// RetryFor is how long after the first attempt to switch off a failed one may be repeated.
	RetryFor = time.Minute
	// It is repeated after retryEvery, up to retries times.
	retries, retryEvery = 3, 5 * time.Second
)

// ErrOn means that the switch works, and reports that the power is on.
var ErrOn = errors.New("it reports on")

// Power is a Switch.
type Power interface {
	Off(context.Context) error
	On(context.Context) error
	IsOff(context.Context) (bool, error)
}

// Confirm returns nil if the switch reports off.
func Confirm(ctx context.Context, p Power) error {
	off, err := p.IsOff(ctx)
	if err == nil && !off {
		return ErrOn
	}
	return err
}

// Cut returns nil once the switch reports off, and never switches after that. It asks allowed before each
// attempt, and passes the error of each that fails to report.
func Cut(ctx context.Context, p Power, allowed func() bool, report func(error)) error {
	began := time.Now()
	for attempt := 0; attempt <= retries && time.Since(began) < RetryFor; attempt++ {
		if allowed() {
			failed := p.Off(ctx)
			state := Confirm(ctx, p)
			if state == nil {
				return nil
			}
			if failed == nil {
				failed = state
			}
			report(failed)
		}
		if !timers.Sleep(ctx, retryEvery) {
			return ctx.Err()
		}
		if Confirm(ctx, p) == nil { // a slow switch, or a person
			return nil
		}
	}
	return Confirm(ctx, p)
}

// Restore returns nil once the switch reports on. It switches only one that reports off, because an agent
// without the action "on" may take it for "off".
func Restore(ctx context.Context, p Power) (wasOn bool, err error) {
	off, err := p.IsOff(ctx)
	if err != nil || !off {
		return err == nil, err
	}
	if err := p.On(ctx); err != nil {
		return false, err
	}
	off, err = p.IsOff(ctx)
	if off {
		return false, errors.New(`the switch still reports off: its agent may lack the action "on"`)
	}
	return false, err
}
