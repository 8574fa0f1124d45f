package explore

import (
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

// excuses are the exceptions that apply to a server. A broken rule must not be able to earn one after
// the loss, so each is granted at the moment of a fault, or for time in which a fault has lasted.
type excuses struct {
	// waited is that of its last wait, if that was long enough.
	waited exception
	// whileSolo and inTakeover are the writes that its disk lost in those states.
	whileSolo, inTakeover writes
}

func (w *world) waits(n *node) bool { return n.db.up && !n.db.primary && w.leads(n) }

// settleExcuses forgets a wait that was interrupted, and whatever no longer applies.
func (w *world) settleExcuses(n *node) {
	if !w.waits(n) {
		n.wait = wait{}
	}
	if w.serves(w.other(n)) {
		n.forgetExcuses()
	}
	if w.raft.inDoubt == nil {
		n.excusesIfDropped = excuses{}
	}
	if !n.hasUnservedTimeline() {
		n.promotionInterrupted = false
	}
}

// forgetExcuses is for the moment at which either server serves.
func (n *node) forgetExcuses() {
	n.excuses, n.excusesIfDropped, n.db.revisionsJumped = excuses{}, excuses{}, false
}

// noteWaited doesn't count the time in which only its own agent keeps the other PostgreSQL down.
func (w *world) noteWaited(n *node, d time.Duration) {
	other := &w.other(n).db
	startIsWithheld := w.connected() && !other.up && !other.startIsSlow && !other.startFails
	if w.waits(n) && !startIsWithheld {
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
		n.excuses.waited = otherServerLate
	case failedInTime, tookTooLong:
		n.excuses.waited = otherPostgresLate
	}
}

// noteTruncation takes the writes that a disk is about to lose.
func (w *world) noteTruncation(n *node, gone writes) {
	l := &w.ledger
	l.faultyDisk = n.id
	l.truncated |= gone

	n.excuses.noteTruncation(n, gone, w.raft.committed, l.soloServer == n.id)
	if proposed := w.raft.inDoubt; proposed != nil {
		n.excusesIfDropped.noteTruncation(n, gone, w.raft.committed, l.soloServer == n.id)
		n.excuses.noteTruncation(n, gone, proposed, l.soloServer == n.id || goesSolo(w.raft.committed, proposed))
	}
}

func (e *excuses) noteTruncation(n *node, gone writes, rec *version, wasSolo bool) {
	e.whileSolo &^= gone
	e.inTakeover &^= gone

	excludesOther := rec.Primary == n.name() && !rec.Promotable(names[1-n.id])
	switch {
	case excludesOther && wasSolo:
		e.whileSolo |= gone
	case excludesOther && n.db.wal.last().author != n.id:
		e.inTakeover |= gone
	}
}

// noteFault takes any injected fault, after its effect.
func (w *world) noteFault() {
	for _, n := range w.both() {
		n.promotionInterrupted = n.hasUnservedTimeline()
	}
}

// hasUnservedTimeline reports whether the node has begun a timeline, and never served on it.
func (n *node) hasUnservedTimeline() bool {
	tip := n.db.wal.last()
	return tip.author == n.id && tip.write == 0
}

func goesSolo(before, after *version) bool {
	return before.Paired() && !after.Paired() && after.Epoch == before.Epoch
}

// noteCommit takes a change of the record.
func (w *world) noteCommit(before, after *version) {
	switch {
	case after.Paired():
		w.ledger.soloServer = nobody
	case goesSolo(before, after):
		w.ledger.soloServer = slices.Index(names[:], after.Primary)
	}
}

// exceptionFor returns what permits the node to serve without some writes.
func (w *world) exceptionFor(n *node, missing writes) exception {
	notWhileSolo := missing &^ n.excuses.whileSolo

	switch {
	case notWhileSolo == 0:
		return truncatedWhileSolo
	case notWhileSolo&^n.excuses.inTakeover == 0:
		return truncatedInTakeover
	case n.excuses.waited != noException:
		return n.excuses.waited
	case w.other(n).promotionInterrupted:
		return promotionInterrupted
	}
	return noException
}
