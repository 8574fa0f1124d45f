package sequencer

import (
	"time"

	"kineshim/kineshim/kinetable"
)

// send sends the current batch to PostgreSQL, if it has changes and the pipeline has capacity.
func (q *Sequencer) send() error {
	b := q.current
	if b.empty() {
		return nil
	}
	now := time.Now()
	q.mu.Lock()
	if q.stopped || !q.maySend(now) {
		q.mu.Unlock()
		return nil
	}
	b.revision, b.sent, b.cost = q.Keys.Index.HeadRevision(), now, q.cost
	observe(q.BatchTime, b.sent.Sub(b.began).Seconds())
	observe(q.BatchOperations, float64(len(b.ops)))
	q.inFlight = append(q.inFlight, b)
	q.current = b.successor()
	q.changed.Broadcast()
	q.mu.Unlock()
	return q.Store.Write(b.table(q))
}

// Receive handles finished commits until the engine fails.
func (q *Sequencer) Receive() {
	for q.waitFlight() {
		if err := q.Store.Done(); err != nil {
			q.Failure.Fail(err)
			break
		}
		q.finishCommit()
	}
	q.mu.Lock()
	left := q.inFlight
	q.inFlight = nil
	q.undone = left
	q.mu.Unlock()
	for _, b := range left {
		q.abandon(b.ops)
	}
}

// waitFlight waits until a batch is in flight. It returns false if the engine has failed.
func (q *Sequencer) waitFlight() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	for !q.stopped && len(q.inFlight) == 0 {
		q.changed.Wait()
	}
	return !q.stopped
}

// finishCommit publishes the oldest batch in flight, which has become durable, and answers its
// operations. The revision is committed before the batch leaves inFlight: an operation that finds
// nothing in flight is answered immediately.
func (q *Sequencer) finishCommit() {
	q.mu.Lock()
	b := q.inFlight[0]
	q.mu.Unlock()
	took := time.Since(b.sent)
	observe(q.CommitTime, took.Seconds())
	q.Keys.Commit(b.lastID(q), b.revision)
	q.Space.Committed(b.cost)
	q.CommittedBytes.Add(int64(b.bytes))
	if b.compactedID != 0 {
		q.Keys.CompactedRev.Store(b.compacted) // after the committed one, so that it is never ahead
	}
	if b.access != nil {
		q.Keys.SetAccess(b.access)
	}
	q.mu.Lock()
	q.inFlight = q.inFlight[1:]
	ops := b.ops
	now := time.Now()
	q.requeue(q.contention.changed(b, now))
	q.delay.committed(len(ops), took, now)
	q.changed.Broadcast()
	q.mu.Unlock()
	q.Keys.Hub.Publish(b.commits, b.revision)
	if b.access != nil {
		q.Keys.Hub.Poke() // before the responses, so that the other node learns of it as early as clients do
	}
	for _, op := range ops {
		op.gathered = now
		close(op.done)
	}
	if b.compactedID != 0 {
		q.Keys.Hub.Poke()
		select {
		case q.CompactionCommitted <- struct{}{}:
		default:
		}
	}
}

// Uncommitted returns the rows that were appended to the index and never became durable. Call it
// when both goroutines have exited.
func (q *Sequencer) Uncommitted() []kinetable.Row {
	q.mu.Lock()
	defer q.mu.Unlock()
	var rows []kinetable.Row
	for _, b := range append(q.undone, q.current) {
		rows = append(rows, b.rows...)
	}
	return rows
}
