package sim

import (
	"cmp"
	"time"

	"kineshim/internal/damage"
)

// This file has the model of a corrupt record in a standby's flushed, unreplayed WAL. As in
// PostgreSQL, the standby acknowledges it and all later ones, and its replay ends before it. A new
// connection to the primary overwrites it.

// corruptWAL is the fault. The replay reaches the record when the fault ends, at the latest.
func corruptWAL(m, _ *machine, _ time.Duration) (end func()) {
	db, primary := m.pg, m.other().pg
	streams := db.up && db.receiver != nil && db.dir.timeline == primary.dir.timeline
	if !streams || db.dir.damage != intact || primary.injured || !m.w.expendable(m) {
		return nil
	}

	m.change(db.corruptNextRecord)
	return func() { m.change(db.reachCorruptRecord) }
}

// corruptNextRecord damages the next record that a streaming standby receives. Its replay is slow,
// and stays before that record.
func (db *database) corruptNextRecord() {
	db.dir.damage, db.corruptAt = corruptRecord, db.depth()+1
}

// replayed is the depth up to which a standby has replayed.
func (db *database) replayed() int32 {
	depth := min(cmp.Or(db.pausedAt, db.depth()), db.depth())
	if db.corruptAt != 0 {
		return min(depth, db.corruptAt-1)
	}
	return depth
}

// received is the depth up to which a standby has flushed, whether it can replay that or not.
func (db *database) received() int32 { return max(db.depth(), db.w.wal[db.flushedTip].depth) }

// reachCorruptRecord ends the walreceiver, and ends the usable WAL before that record.
func (db *database) reachCorruptRecord() {
	switch {
	case !db.up || db.corruptAt == 0:
	case db.depth() < db.corruptAt: // it has not arrived
		db.forgetCorruptRecord()
	default:
		db.closeReceiver()
		db.injured, db.injuredUpTo = true, db.depth()
		db.flushedTip, db.dir.tip = db.dir.tip, db.w.wal.at(db.dir.tip, db.corruptAt-1)
		db.corruptAt = 0
		db.w.say(db.m.name, "its replay ends at %v, before a corrupt record", db.dir.lsn(db.depth()))
	}
}

// overwriteCorruptRecord is for a new connection, which begins before that record.
func (db *database) overwriteCorruptRecord(upstream *database) {
	if db.flushedTip != 0 && db.w.wal.holds(upstream.dir.tip, db.flushedTip) {
		db.dir.tip = db.flushedTip
	}
	db.forgetCorruptRecord()
}

func (db *database) forgetCorruptRecord() {
	db.corruptAt, db.flushedTip = 0, 0
	if db.dir.damage == corruptRecord {
		db.dir.damage = intact
	}
}

// checkUnreplayed is the result of Freeze's check.
func (db *database) checkUnreplayed() error {
	if db.received() == db.depth() {
		return nil
	}
	return damage.CorruptWAL(db.dir.lsn(db.depth()), db.dir.lsn(db.received()), "wrong checksum")
}
