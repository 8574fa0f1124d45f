package sequencer

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/kineshim/engine"
	"kineshim/kineshim/kinetable"
	"kineshim/kineshim/mvcc"
	"kineshim/kineshim/native/diskspace"
	"kineshim/kineshim/native/failure"
	"kineshim/kineshim/native/keyspace"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// responseTimeout is how long a test waits for what must happen at once.
const responseTimeout = 10 * time.Second

// bare returns a sequencer without a table, for operations that are never sent.
func bare(t *testing.T) (q *Sequencer) {
	k := keyspace.New(keyspace.Config{CacheBytes: 1 << 20})
	k.Begin(kinetable.Meta{LastID: 1, Revision: 1, Untouched: true})
	q = New(Config{Keys: k, Space: new(diskspace.Monitor), Failure: failure.NewLatch(func(error) { q.Stop() })})
	t.Cleanup(func() { q.Failure.Fail(errors.New("the test is over")) })
	return q
}

// queued fills the queue of a sequencer that doesn't evaluate yet, so that the operations get their
// turns one after the other. It returns a function that waits for their responses.
func queued(t *testing.T, q *Sequencer, do ...func(*WriteTxn) error) func() []error {
	t.Helper()
	ops := make([]*operation, len(do))
	for i, f := range do {
		ops[i] = &operation{ctx: t.Context(), do: f, done: make(chan struct{})}
		if err := q.enqueue(ops[i]); err != nil {
			t.Fatal(err)
		}
	}
	return func() []error {
		t.Helper()
		errs := make([]error, len(ops))
		for i, op := range ops {
			select {
			case <-op.done:
				errs[i] = op.err
			case <-time.After(responseTimeout):
				t.Fatalf("operation %d is never answered", i)
			}
		}
		return errs
	}
}

func TestSequencer_FailureAnswersOperationsBehindFullBatch(t *testing.T) {
	q := bare(t)
	answers := queued(t, q, func(tn *WriteTxn) error {
		q.Failure.Fail(errors.New("a commit is in doubt"))
		tn.Put("k", make([]byte, maxBatchBytes), 0)
		return nil
	}, func(*WriteTxn) error { return nil })
	go q.Evaluate()
	for i, err := range answers() {
		if status.Code(err) != codes.Unavailable {
			t.Errorf("operation %d: %v", i, err)
		}
	}
}

func TestSequencer_FailureAnswersParkedOperations(t *testing.T) {
	q := bare(t)
	answers := queued(t, q, func(tn *WriteTxn) error {
		q.Failure.Fail(errors.New("a commit is in doubt"))
		tn.op.key = "k"
		return ErrParked
	}, func(tn *WriteTxn) error {
		// The receiver may still learn of a commit, and release the parked operation.
		q.mu.Lock()
		q.queue = append(q.contention.changed(&batch{rows: keyRows("k")}, time.Now()), q.queue...)
		q.mu.Unlock()
		return nil
	})
	go q.Evaluate()
	for i, err := range answers() {
		if status.Code(err) != codes.Unavailable {
			t.Errorf("operation %d: %v", i, err)
		}
	}
}

func TestSequencer_FailureHidesUncommittedChanges(t *testing.T) {
	q := bare(t)
	// in flight
	q.Keys.Index.Append(mvcc.Change{Key: "k", ID: 2, Mod: 2, Create: 2, CreateID: 2, Version: 1})
	q.inFlight = []*batch{{rows: keyRows("k"), revision: 2}}
	operations := slices.Repeat([]func(*WriteTxn) error{func(tn *WriteTxn) error {
		if _, ok := tn.View().Get("k"); !ok {
			return errors.New("the test's precondition doesn't hold")
		}
		return nil
	}}, evaluateAtOnce)
	operations[0] = func(*WriteTxn) error {
		q.Failure.Fail(errors.New("a commit is in doubt"))
		q.Receive() // returns, and abandons the batch
		return nil
	}
	answers := queued(t, q, operations...)
	go q.Evaluate()
	for i, err := range answers() {
		if status.Code(err) != codes.Unavailable || !strings.Contains(err.Error(), engine.OutcomeUnknown) {
			t.Errorf("operation %d, which saw what may never have been: %v", i, err)
		}
	}
}
