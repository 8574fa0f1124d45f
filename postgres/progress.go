package postgres

import (
	"context"
	"fmt"
	"log/slog"
	"time"
)

// Progress describes the state of a long-running method. It is for display only.
type Progress struct {
	// What is the method: "start", "clone", "rewind".
	What string
	// Step is the current step, in words.
	Step string
	// DoneBytes of TotalBytes; TotalBytes is 0 if unknown.
	DoneBytes, TotalBytes uint64
	// Elapsed is the time since the method was called.
	Elapsed time.Duration
}

// Reporter reports the current step of a long-running method.
type Reporter func(step string, doneBytes, totalBytes uint64)

// NewReporter turns a progress callback, which may be nil, into one that fills in What and Elapsed.
func NewReporter(what string, progress func(Progress)) Reporter {
	began := time.Now()
	return func(step string, done, total uint64) {
		if progress != nil {
			progress(Progress{What: what, Step: step, DoneBytes: done, TotalBytes: total, Elapsed: time.Since(began)})
		}
	}
}

// Poll calls try at once and then at the given interval until it reports true or fails. If ctx is
// done first, it returns ctx's error, prefixed with the result of what.
func Poll(ctx context.Context, every time.Duration, what func() string, try func() (bool, error)) error {
	t := time.NewTimer(every)
	defer t.Stop()
	for {
		ok, err := try()
		if err != nil || ok {
			return err
		}
		t.Reset(every)
		select {
		case <-t.C:
		case <-ctx.Done():
			return fmt.Errorf("%s: %w", what(), ctx.Err())
		}
	}
}

// CachedError is the error of an expensive operation and when it occurred, so that retries can fail
// fast.
type CachedError struct {
	Err error
	At  time.Time
}

// Log logs the current step, with its size if that is known.
func (p Progress) Log(log *slog.Logger) {
	attrs := []any{"what", p.What, "step", p.Step}
	if p.DoneBytes > 0 || p.TotalBytes > 0 {
		attrs = append(attrs, "doneBytes", p.DoneBytes, "totalBytes", p.TotalBytes)
	}
	log.Info("progress", attrs...)
}

// StepAwaitTransaction is the step of a start that streams, and lasts as long as that transaction.
const StepAwaitTransaction = "following the primary until a transaction with over 64 savepoints ends there"
