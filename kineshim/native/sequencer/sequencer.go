// Package sequencer orders all writes and commits them in batches.
//
// Each operation gets one turn: it is evaluated against the index, its changes are appended to the
// index above the committed revision and to the current batch, and it is answered when that batch
// is durable. To follow an operation, read submit.go, sequencer.go and commit.go.
package sequencer

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"kineshim/internal/process/loglimit"
	"kineshim/kineshim/auth"
	"kineshim/kineshim/engine"
	"kineshim/kineshim/kinetable"
	"kineshim/kineshim/lease"
	"kineshim/kineshim/native/diskspace"
	"kineshim/kineshim/native/failure"
	"kineshim/kineshim/native/keyspace"
	"kineshim/kineshim/native/quota"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

const (
	// pipelined is how many batches may be in flight to PostgreSQL. A second one would fill the
	// pause between two commits, but it would be sent too early: batches would be half as large and
	// commits twice as many, which costs more than the pause.
	pipelined = 1
	// maxBatchRows (for leases too) and maxBatchBytes limit a batch, and so the memory on both
	// sides and the duration of a commit. maxBatchOps limits the operations that are answered with
	// it.
	maxBatchRows  = 1000
	maxBatchBytes = 8 << 20
	maxBatchOps   = 8192
	// evaluateAtOnce is how many operations get their turn together while a commit is in progress.
	evaluateAtOnce = 16
	// maxQueued and maxQueuedBytes limit the operations that wait for their turn. The endpoint
	// admits fewer, but while commits hang, operations remain queued after their clients have given
	// up.
	maxQueued      = 16384
	maxQueuedBytes = 256 << 20
)

// Config holds the dependencies of a Sequencer.
type Config struct {
	Keys    *keyspace.Keyspace
	Store   *kinetable.Store
	Space   *diskspace.Monitor
	Quota   *quota.Guard
	Clock   *lease.Clock
	Failure *failure.Latch
	Log     *slog.Logger
	// MaxRequestBytes is the assumed size of a value that isn't in memory.
	MaxRequestBytes int
	// These are described in native.Measures. They may be nil.
	QueueTime, BatchTime, CommitTime, BatchOperations Observer
}

// Sequencer gives operations their turns in one order and commits what they change. Only its
// evaluating goroutine changes the index and the current batch. Only its receiving goroutine
// handles finished commits.
type Sequencer struct {
	Config
	// CompactionCommitted receives when a compaction has become durable.
	CompactionCommitted chan struct{}
	// CommittedBytes adds up keys and values, without the old values that PostgreSQL has copied itself.
	CommittedBytes atomic.Int64
	// sentClock is the duration for SentLeaseClock.
	sentClock atomic.Int64
	logLimit  *loglimit.Limiter

	// These belong to the evaluating goroutine: the batch that is being filled, and the compacted
	// revision and access control as the next operation sees them.
	current    *batch
	compacted  int64
	access     *auth.State
	contention contention
	// cost is the disk space that all rows so far may take; see package diskspace.
	cost int64

	mu         sync.Mutex // guards the fields below
	changed    sync.Cond
	queue      []*operation
	bytes      int         // of the queue
	tick       *time.Timer // wakes the evaluating goroutine while operations are parked
	inFlight   []*batch    // sent, not durable yet, oldest first
	delay      batchDelay
	delayTimer *time.Timer // wakes the evaluating goroutine when the batch has waited enough
	paused     int         // no operation gets its turn unless this is 0
	idle       bool        // the evaluating goroutine has no work
	stopped    bool
	undone     []*batch // sent, but never became durable
}

// New returns a sequencer. The caller runs Evaluate and Receive, each in its own goroutine, and
// calls Stop when the engine fails.
func New(c Config) *Sequencer {
	q := &Sequencer{
		Config: c, CompactionCommitted: make(chan struct{}, 1), logLimit: loglimit.New(loglimit.EveryMinute),
		current: &batch{}, compacted: c.Keys.Compacted(), access: c.Keys.Access(),
	}
	q.changed.L = &q.mu
	q.delayTimer = time.AfterFunc(time.Hour, func() {
		q.mu.Lock() // or the signal could fall between the evaluating goroutine's check and its wait
		defer q.mu.Unlock()
		q.changed.Broadcast()
	})
	return q
}

func (q *Sequencer) enqueue(op *operation) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.stopped {
		return engine.Unavailable(q.Failure.Reason())
	}
	if q.queueFull(op) {
		q.dropCanceled()
		if q.queueFull(op) {
			return rpctypes.ErrGRPCRequestTooManyRequests
		}
	}
	q.queue = append(q.queue, op)
	q.bytes += op.size
	q.delay.arrived(op.queued)
	switch {
	case q.shouldEvaluate(op.queued):
		q.changed.Broadcast()
	case len(q.queue) == 1 && len(q.inFlight) < pipelined:
		// No other operation may follow, and the evaluating goroutine waits without a timeout while
		// the queue is empty.
		q.delayTimer.Reset(q.delay.left(op.queued))
	}
	return nil
}

// unblocked reports whether nothing delays the next batch. Call it and shouldEvaluate with mu held.
func (q *Sequencer) unblocked(now time.Time) bool {
	return len(q.inFlight) < pipelined && q.delay.left(now) <= 0
}

// shouldEvaluate reports whether the queued operations should be evaluated now. If their batch
// can't be sent yet, several are evaluated together: a wakeup for each would cost more than
// evaluating it.
func (q *Sequencer) shouldEvaluate(now time.Time) bool {
	return len(q.queue) >= evaluateAtOnce || len(q.queue) > 0 && q.unblocked(now)
}

// queueFull reports whether the queue has no capacity for the operation. Call it and dropCanceled
// with mu held.
func (q *Sequencer) queueFull(op *operation) bool {
	return len(q.queue) >= maxQueued || q.bytes+op.size > maxQueuedBytes && len(q.queue) > 0
}

// dropCanceled removes operations whose clients have disconnected.
func (q *Sequencer) dropCanceled() {
	kept := q.queue[:0]
	q.bytes = 0
	for _, op := range q.queue {
		if err := op.ctx.Err(); err != nil {
			op.err = err
			close(op.done)
			continue
		}
		kept = append(kept, op)
		q.bytes += op.size
	}
	clear(q.queue[len(kept):])
	q.queue = kept
}

// Evaluate runs until the engine fails.
func (q *Sequencer) Evaluate() {
	for {
		ops, ok := q.next()
		if !ok {
			q.abandon(q.unanswered())
			return
		}
		for i, op := range ops {
			q.evaluateOne(op)
			if q.current.full() && i+1 < len(ops) {
				q.putBack(ops[i+1:])
				break
			}
		}
		if err := q.send(); err != nil {
			q.Failure.Fail(err)
		}
	}
}

// maySend reports whether the current batch may be sent. The evaluating goroutine calls it with mu
// held.
func (q *Sequencer) maySend(now time.Time) bool {
	return q.unblocked(now) || q.current.full() && len(q.inFlight) < pipelined
}

// next waits for operations, or until a delayed batch may be sent.
func (q *Sequencer) next() ([]*operation, bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for !q.stopped {
		now := time.Now()
		if q.paused == 0 {
			q.requeue(q.contention.overdue(now))
		}
		q.idle = q.current.empty()
		switch {
		case q.paused == 0 && !q.current.full() && q.shouldEvaluate(now):
			q.idle = false
			ops := q.queue
			q.queue, q.bytes = nil, 0
			return ops, true
		case !q.current.empty() && q.maySend(now):
			return nil, true
		case len(q.inFlight) < pipelined && (len(q.queue) > 0 || !q.current.empty()):
			if left := q.delay.left(now); left > 0 { // or resume wakes this goroutine
				q.delayTimer.Reset(left)
			}
		}
		if q.paused > 0 {
			q.changed.Broadcast() // Quiesce waits for idle
		}
		q.changed.Wait()
	}
	return nil, false
}

// unanswered returns the operations that the evaluating goroutine must answer when the engine has
// failed. The queue may have been filled again since Stop emptied it, by putBack or by a commit
// that released a parked operation.
func (q *Sequencer) unanswered() []*operation {
	q.mu.Lock()
	defer q.mu.Unlock()
	left := append(append(q.current.ops, q.queue...), q.contention.all()...)
	q.queue = nil
	return left
}

// putBack returns operations that did not fit into the batch.
func (q *Sequencer) putBack(ops []*operation) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.requeue(ops)
}

// requeue puts operations at the front of the queue. Call it with mu held.
func (q *Sequencer) requeue(ops []*operation) {
	if len(ops) == 0 {
		return // the usual case: don't copy the queue
	}
	q.queue = append(ops[:len(ops):len(ops)], q.queue...)
	for _, op := range ops {
		q.bytes += op.size
	}
}

// evaluateOne gives an operation its turn.
func (q *Sequencer) evaluateOne(op *operation) {
	t := &WriteTxn{q: q, b: q.current, op: op, begin: q.Keys.Index.HeadRevision()}
	if op.ctx.Err() != nil { // its client has disconnected, and nothing was done
		op.err = op.ctx.Err()
		close(op.done)
		return
	}
	now := time.Now()
	if op.parked.IsZero() {
		observe(q.QueueTime, now.Sub(op.queued).Seconds())
	}
	if op.err = q.permit(op); op.err == nil {
		op.err = op.do(t)
	}
	if op.err == ErrParked {
		q.park(op)
		return
	}
	t.end()
	if op.err != nil && t.changes > 0 {
		q.Failure.Spoil(errors.New("an operation changed keys and then failed: " + op.err.Error()))
	}
	if t.wrote {
		if q.current.began.IsZero() {
			q.current.began = now
		}
		q.current.ops = append(q.current.ops, op)
		return
	}
	// It changed nothing, but may have seen changes that aren't durable yet.
	if !q.current.empty() {
		q.current.ops = append(q.current.ops, op)
		return
	}
	q.mu.Lock()
	n := len(q.inFlight)
	if n > 0 {
		q.inFlight[n-1].ops = append(q.inFlight[n-1].ops, op)
	}
	stopped := q.stopped
	q.mu.Unlock()
	switch {
	case n > 0:
	case stopped: // what it saw may never have become durable
		q.abandon([]*operation{op})
	default:
		close(op.done)
	}
}

// park keeps an operation waiting for its key. If too many wait already, it gets its turn at once.
func (q *Sequencer) park(op *operation) {
	op.parked = time.Now()
	if !q.contention.park(op, op.key, op.parked) {
		q.evaluateOne(op)
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.tick == nil {
		q.tick = time.AfterFunc(parkIdle, q.wake)
	}
}

// wake makes the evaluating goroutine look for operations that have been parked long enough, and
// repeats that while there are any.
func (q *Sequencer) wake() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.tick = nil
	if q.contention.open.Load() > 0 && !q.stopped {
		q.tick = time.AfterFunc(parkIdle, q.wake)
	}
	q.changed.Broadcast()
}

// Stop refuses waiting and new operations. Each of the two goroutines answers the operations that
// it holds.
func (q *Sequencer) Stop() {
	q.mu.Lock()
	q.stopped = true
	q.delayTimer.Stop() // it would keep the engine in memory
	left := append(q.queue, q.contention.all()...)
	q.queue = nil
	q.changed.Broadcast()
	q.mu.Unlock()
	for _, op := range left {
		op.err = engine.Unavailable(q.Failure.Reason())
		close(op.done)
	}
}

// abandon answers operations whose outcome isn't known.
func (q *Sequencer) abandon(ops []*operation) {
	for _, op := range ops {
		op.err = engine.InDoubt(q.Failure.Reason())
		close(op.done)
	}
}

// Quiesce waits until no operation is being evaluated and no commit is in flight. The sequencer
// stays paused until resume is called.
func (q *Sequencer) Quiesce(ctx context.Context) (resume func(), err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.paused++
	resume = func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.paused--
		q.changed.Broadcast()
	}
	wake := context.AfterFunc(ctx, func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.changed.Broadcast()
	})
	defer wake()
	q.changed.Broadcast()
	for !q.stopped && ctx.Err() == nil && !(q.idle && len(q.inFlight) == 0) {
		q.changed.Wait()
	}
	switch {
	case q.stopped:
		err = engine.Unavailable(q.Failure.Reason())
	case ctx.Err() != nil:
		err = ctx.Err()
	default:
		return resume, nil
	}
	q.paused--
	q.changed.Broadcast()
	return nil, err
}
