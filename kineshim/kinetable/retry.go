package kinetable

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"kineshim/internal/netio/pgwire"
	"kineshim/internal/timers"
)

const (
	// memoryPatience is how long a batch or a read is retried while PostgreSQL is out of memory. An
	// application that fills the lock table is disconnected well within that time.
	memoryPatience = 5 * time.Second
	// memoryPause is the time between two attempts.
	memoryPause = 50 * time.Millisecond
)

// rolledBackForMemory reports whether the batch failed for lack of memory, and certainly isn't committed.
//
// All its statements are one transaction, which commits only after the last of them. So an error counts
// only if it came earlier, and the session has since ended the transaction. Even a wrong answer here
// couldn't apply a batch twice: after its commit, chainSetting has its own number, and a repeat fails.
func (a *batchAnswer) rolledBackForMemory(status byte) bool {
	failedBeforeCommit := a.complete < len(a.batch.counts) && a.doubt == ""
	return pgwire.IsOutOfMemory(a.err) && failedBeforeCommit && status == 'I'
}

// retry sends a batch again that PostgreSQL has rolled back, and expects a new response. It returns the
// batch's error if that has lasted too long, or if another batch is in flight, which fails too.
func (a *batchAnswer) retry() error {
	p, batch := a.pipeline, a.batch
	if batch.firstFailure.IsZero() {
		batch.firstFailure = time.Now()
		p.store.log.Info("PostgreSQL is out of memory: retrying a batch", "error", a.err)
	}

	failure := fmt.Errorf("write: %w", a.err)
	if time.Since(batch.firstFailure) > p.store.memoryPatience {
		return failure
	}
	select {
	case <-time.After(memoryPause):
	case <-p.store.failed:
		return failure
	}

	// The first check avoids a deadlock with a Write that waits for earlier batches to be reported.
	if len(p.sent) > 0 {
		return failure
	}
	p.sending.Lock()
	defer p.sending.Unlock()
	if len(p.sent) > 0 {
		return failure
	}

	*a = batchAnswer{pipeline: p, batch: batch}
	return p.transmit(batch.messages)
}

// read calls f with a read-only connection, and again while PostgreSQL is out of memory. That can
// happen after some rows, because the table with large values is locked when the first is read.
func (s *Store) read(ctx context.Context, f func(context.Context, *pgx.Conn) error) error {
	for deadline := time.Now().Add(s.memoryPatience); ; {
		err := s.readers.With(ctx, f)
		if !pgwire.IsOutOfMemory(err) || time.Now().After(deadline) || !timers.Sleep(ctx, memoryPause) {
			return err
		}
	}
}
