package explore

import "math/bits"

// This file checks the promises. It reads the true state and the injected faults, never what an
// agent believes, or a note in the record.

// ledger is what has become of the clients' writes.
type ledger struct {
	begun, acknowledged writes
	// lost were acknowledged, and a server has since served without them, under an exception. saved
	// are in some server's lost-writes directory.
	lost, saved writes

	// faultyDisk is the server whose disk has lost WAL, or nobody. truncated were in that WAL.
	faultyDisk int
	truncated  writes
	// soloServer has gone solo or served solo since the last pairing; or it is nobody.
	soloServer int

	// occurred is the exception under which the last writes were lost, and violation a broken
	// promise.
	occurred  exception
	violation string
}

func (l *ledger) nextWrite() writes {
	next := writes(1) << bits.Len32(uint32(l.begun))
	l.begun |= next
	return next
}

// violate keeps the first violation.
func (w *world) violate(promise string) {
	if w.ledger.violation == "" {
		w.ledger.violation = promise
	}
}

// missing returns the acknowledged writes that the node lacks.
func (w *world) missing(n *node) writes { return w.ledger.acknowledged &^ n.db.wal.writes() }

// judgeServers checks whoever answers clients, and acknowledges its commits.
func (w *world) judgeServers() {
	l := &w.ledger
	for _, n := range w.both() {
		if !w.serves(n) {
			continue
		}
		if w.serves(w.other(n)) {
			w.violate("both servers answer clients")
		}
		if w.missing(n) != 0 {
			w.judgeLoss(n)
		}

		if w.raft.committed.Solo() {
			l.soloServer = n.id
		}
		if w.commitsReturn(n) {
			l.acknowledged |= n.db.wal.writes()
		}
		n.forgetExcuses()
	}
}

// judgeLoss checks a server that answers clients without acknowledged writes.
func (w *world) judgeLoss(n *node) {
	l, missing := &w.ledger, w.missing(n)
	permitted := w.exceptionFor(n, missing)

	switch {
	case n.id != l.faultyDisk || missing&^l.truncated != 0:
		w.violate("a server answers without acknowledged writes that its disk has not lost")
	case permitted == noException:
		w.violate("a server answers without acknowledged writes, and no exception applies")
	case permitted != truncatedWhileSolo && !n.db.revisionsJumped:
		w.violate("a server answers without acknowledged writes, and reuses their revisions")
	}

	l.occurred = permitted
	l.acknowledged &^= missing
	l.lost |= missing
}

// judgeRebuild checks a server that is about to destroy its data.
func (w *world) judgeRebuild(n *node) {
	l := &w.ledger
	onlyHere := n.db.wal.writes() &^ w.other(n).db.wal.writes() &^ l.saved
	if onlyHere&(l.acknowledged|l.lost) != 0 {
		w.violate("a rebuild destroys the only copy of acknowledged writes")
	}
}

// judgeEnd checks a world that nothing but another fault can change.
func (w *world) judgeEnd() {
	if !w.serves(&w.nodes[0]) && !w.serves(&w.nodes[1]) {
		w.violate("all members are back, and no server answers clients")
	}
	w.violate("all members are back, and failover is not armed")
}
