package explore

import (
	"cmp"
	"slices"
	"time"
)

// exception names a loss of acknowledged writes that the manual permits. Each needs a disk that has
// lost those writes, on the server that then serves.
type exception string

const (
	noException          exception = ""
	otherServerLate      exception = "other-server-late"
	otherPostgresLate    exception = "other-postgres-late"
	truncatedWhileSolo   exception = "truncated-while-solo"
	truncatedInTakeover  exception = "truncated-in-takeover"
	promotionInterrupted exception = "promotion-interrupted"
)

// exceptionRows has the first cell of each exception's row in docs/understand/failures.md.
var exceptionRows = map[exception]string{
	otherServerLate:      "one server's WAL is truncated, and the other returns later",
	otherPostgresLate:    "one server's WAL is truncated, and the other's PostgreSQL doesn't start or answer in time",
	truncatedWhileSolo:   "`node1`'s WAL is truncated while it was solo or going solo",
	truncatedInTakeover:  "`node2` loses power during its takeover, and its WAL is truncated",
	promotionInterrupted: "`node2`'s WAL is truncated, and the power fails again while `node1` resumes without it",
}

// slowStartWait is how long the manual promises to wait for a PostgreSQL that is starting or hangs.
const slowStartWait = 3 * restartWait

// wait is how long a server that could be promoted has really waited for the other one.
type wait struct {
	// total counts from when it had both a PostgreSQL and the leadership, and silence from the last
	// exchange since then.
	total, silence time.Duration
	// These describe the other server's PostgreSQL at the last exchange.
	otherFailedToStart, otherAnswered bool
}

func (w *world) waits(n *node) bool { return n.db.up && !n.db.primary && w.leads(n) }

// settleWait forgets a wait that was interrupted, and the exception of a node that has become the
// standby.
func (w *world) settleWait(n *node) {
	if !w.waits(n) {
		n.wait = wait{}
	}
	if w.serves(w.other(n)) {
		n.permitted, n.db.revisionsJumped = noException, false
	}
}

func (w *world) noteWaited(n *node, d time.Duration) {
	if w.waits(n) {
		n.wait.total += d
		n.wait.silence += d
	}
}

func (w *world) noteHeard(n *node) {
	if other := &w.other(n).db; w.waits(n) {
		n.wait = wait{total: n.wait.total, otherFailedToStart: other.startFailed, otherAnswered: other.answered}
	}
}

// noteEndOfWait takes a node's proposal to begin an epoch.
func (w *world) noteEndOfWait(n *node) {
	failedInTime := n.wait.otherFailedToStart && n.wait.total >= restartWait
	tookTooLong := !n.wait.otherAnswered && n.wait.total >= slowStartWait

	switch {
	case n.wait.silence >= restartWait:
		n.permitted = otherServerLate
	case failedInTime, tookTooLong:
		n.permitted = otherPostgresLate
	}
}

// noteTruncation takes the writes that a disk is about to lose.
func (w *world) noteTruncation(n *node, gone writes) {
	l := &w.ledger
	l.faultyDisk = n.id
	l.truncated |= gone

	newest := cmp.Or(w.raft.inDoubt, w.raft.committed)
	takesOver := newest.Primary == n.name() && n.db.wal.last().author != n.id
	if takesOver {
		n.permitted = truncatedInTakeover
	}
}

// noteCommit takes a change of the record.
func (w *world) noteCommit(before, after *version) {
	switch {
	case after.Paired():
		w.ledger.soloServer = nobody
	case before.Paired() && after.Epoch == before.Epoch:
		w.ledger.soloServer = slices.Index(names[:], after.Primary)
	}
}

// exceptionFor returns what permits the node to serve without the truncated writes.
func (w *world) exceptionFor(n *node) exception {
	other := w.other(n)
	tip := other.db.wal.last()
	otherNeverServedItsTimeline := tip.author == other.id && tip.write == 0

	switch {
	case w.ledger.soloServer == n.id:
		return truncatedWhileSolo
	case n.permitted != noException:
		return n.permitted
	case otherNeverServedItsTimeline:
		return promotionInterrupted
	}
	return noException
}
