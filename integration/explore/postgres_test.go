package explore

import (
	"context"
	"slices"

	"kineshim/postgres"
)

// database is the truth about a server's PostgreSQL.
type database struct {
	wal wal
	// complete is false from the start of a rewind or a clone until its end. copying is true while
	// one runs.
	complete, copying bool
	// newestTimeline is the highest one that has a history file here.
	newestTimeline uint32
	marker         postgres.Promotion

	up, primary, follows bool
	// acknowledgesAlone is true while the solo acknowledger is connected.
	acknowledgesAlone bool
	// streaming is true while its walreceiver is connected. connection counts those connections.
	streaming  bool
	connection serial
	// revisionsJumped is true if an engine has started far ahead, and this server hasn't served
	// since.
	revisionsJumped bool

	// hung, startIsSlow and startFails are faults.
	hung, startIsSlow, startFails bool
	// startFailed is true if the last start has failed, and answered if the last query was
	// answered.
	startFailed, answered bool
}

// serial tells one thing from the next. Its value has no meaning, so the fingerprint ignores it.
type serial int

// inspect lets the agent read the data directory.
func (n *node) inspect() {
	db := &n.db
	n.process.state.Postgres.Data = postgres.DataState{
		Exists: true, Complete: db.complete, SystemID: systemID,
		Timeline: db.wal.timeline(), MinRecovery: db.wal.end(), Promotion: db.marker,
	}
}

// exit ends PostgreSQL, if it runs.
func (w *world) exit(n *node) {
	db := &n.db
	if db.up {
		n.process.state.PostgresExited(w.now)
	}

	db.up, db.primary, db.follows, db.acknowledgesAlone = false, false, false, false
	db.hung, db.answered = false, false
	n.inspect()
}

// streams reports whether the node receives WAL from the other one.
func (w *world) streams(n *node) bool {
	upstream := &w.other(n).db
	bothWork := w.connected() && !n.db.hung && !upstream.hung
	return bothWork && n.db.follows && upstream.primary && n.db.wal.canFollow(upstream.wal)
}

func (w *world) settleStream(n *node) {
	streams := w.streams(n)
	if streams && !n.db.streaming {
		n.db.connection++
	}
	n.db.streaming = streams
}

// standbyHasAll reports whether the other node has confirmed all WAL of this one.
func (w *world) standbyHasAll(n *node) bool {
	standby := w.other(n)
	return w.streams(standby) && standby.db.wal.end() == n.db.wal.end()
}

// commitsReturn reports whether no commit on this primary is waiting.
func (w *world) commitsReturn(n *node) bool { return n.db.acknowledgesAlone || w.standbyHasAll(n) }

func (w *world) hasWALToReceive(n *node) bool { return w.streams(n) && !w.standbyHasAll(w.other(n)) }

func (w *world) receiveWAL(n *node) {
	db, upstream := &n.db, w.other(n).db.wal
	if !slices.Equal(db.wal, upstream[:len(db.wal)]) {
		w.violate("a standby follows a primary that has other records at the same positions")
	}

	db.wal, db.newestTimeline = upstream, max(db.newestTimeline, upstream.timeline())
}

// clientWouldWrite reports whether another write could make a difference. One write on each
// timeline can, and one that the standby can't receive.
func (w *world) clientWouldWrite(n *node) bool {
	standby, last := w.other(n), n.db.wal.last().write
	isolated := !w.streams(standby) && standby.db.wal.writes()&last != 0
	return w.serves(n) && (last == 0 || isolated || w.writeBegins)
}

func (w *world) clientWrites(n *node) {
	w.writeBegins = false
	n.db.wal = n.db.wal.with(walRecord{timeline: n.db.wal.timeline(), author: n.id, write: w.ledger.nextWrite()})
}

// observe lets the agent query PostgreSQL. It stands in for package observe.
func (w *world) observe(n *node) {
	db, standby, s := &n.db, w.other(n), &n.process.state
	if !db.up {
		return
	}

	if db.answered = !db.hung; db.hung {
		s.ObservationFailed(context.DeadlineExceeded, w.now)
		return
	}

	obs := postgres.Observation{InRecovery: !db.primary, Timeline: db.wal.timeline()}
	if db.primary {
		obs.FlushLSN = db.wal.end()
		s.Primary.Probed(nil, w.now)
	} else {
		obs.ReplayLSN = db.wal.end()
	}

	switch {
	case w.streams(standby):
		obs.Standbys = []postgres.Standby{{
			PID: int(standby.db.connection), AppName: postgres.StandbyName, State: "streaming",
			FlushLSN: standby.db.wal.end(),
		}}
	case w.streams(n):
		obs.WalReceiver = postgres.WalReceiver{PID: int(db.connection), Status: "streaming", Timeline: obs.Timeline}
		s.Observed(obs, w.now, w.now) // a walreceiver counts from its second observation
	}
	s.Observed(obs, w.now, w.now)
}
