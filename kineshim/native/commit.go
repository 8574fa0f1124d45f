package native

import (
	"time"

	"kineshim/kineshim/kinetable"
)

// send sends the current batch to PostgreSQL, if it has changes and there is room in the pipeline.
func (q *sequencer) send() error {
	b := q.current
	if b.empty() {
		return nil
	}
	now := time.Now()
	q.mu.Lock()
	if q.stopped || !q.room(now) {
		q.mu.Unlock()
		return nil
	}
	b.revision, b.sent, b.cost = q.e.index.HeadRevision(), now, q.cost
	observe(q.e.cfg.Measures.Batch, b.sent.Sub(b.began).Seconds())
	observe(q.e.cfg.Measures.BatchOperations, float64(len(b.ops)))
	q.inFlight = append(q.inFlight, b)
	q.current = b.successor()
	q.changed.Broadcast()
	q.mu.Unlock()
	return q.e.store.Write(b.table(q.e))
}

// receive handles finished commits until the engine fails.
func (q *sequencer) receive() {
	for q.waitFlight() {
		if err := q.e.store.Done(); err != nil {
			q.e.fail(err)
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

// waitFlight waits until a batch is on its way. It returns false if the engine has failed.
func (q *sequencer) waitFlight() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	for !q.stopped && len(q.inFlight) == 0 {
		q.changed.Wait()
	}
	return !q.stopped
}

// finishCommit publishes the oldest batch on its way, which has become durable, and answers its
// operations. The revision is committed before the batch leaves inFlight: an operation that finds
// nothing in flight is answered at once.
func (q *sequencer) finishCommit() {
	e := q.e
	q.mu.Lock()
	b := q.inFlight[0]
	q.mu.Unlock()
	took := time.Since(b.sent)
	observe(e.cfg.Measures.Commit, took.Seconds())
	e.commit(b.lastID(e), b.revision)
	e.space.committed(b.cost)
	if b.compactedID != 0 {
		e.compactedRev.Store(b.compacted) // after the committed one, so that it is never ahead
	}
	if b.access != nil {
		e.setAccess(b.access)
	}
	q.mu.Lock()
	q.inFlight = q.inFlight[1:]
	ops := b.ops
	now := time.Now()
	q.requeue(q.contention.changed(b, now))
	q.gather.committed(len(ops), took, now)
	q.changed.Broadcast()
	q.mu.Unlock()
	e.hub.Publish(b.commits, b.revision)
	if b.access != nil {
		e.hub.Poke() // before the answers, so that the other node learns of it as early as clients do
	}
	for _, op := range ops {
		op.gathered = now
		close(op.done)
	}
	if b.compactedID != 0 {
		e.hub.Poke()
		e.compaction.kick()
	}
}

// uncommitted returns the rows that were appended to the index and never became durable. Call it
// when both goroutines have ended.
func (q *sequencer) uncommitted() []kinetable.Row {
	q.mu.Lock()
	defer q.mu.Unlock()
	var rows []kinetable.Row
	for _, b := range append(q.undone, q.current) {
		rows = append(rows, b.rows...)
	}
	return rows
}
