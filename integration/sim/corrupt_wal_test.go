package sim

import (
	"cmp"
	"context"
	"errors"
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

var errUnreadableWAL = errors.New("open a WAL file: too many open files")

func (s server) CheckWAL(ctx context.Context) error {
	var found error
	if err := s.asStandby(ctx, func() { found = s.db.scanUnreplayed() }); err != nil {
		return err
	}
	return cmp.Or(s.until(ctx, func() (bool, error) { return s.db.hungWALScans == 0, nil }), found)
}

func (db *database) scanUnreplayed() error {
	corruptFrom := func(depth int32) error {
		return damage.CorruptWAL(db.dir.lsn(depth), db.dir.lsn(db.received()), "wrong checksum")
	}

	switch {
	case db.replayed() == db.received():
		return nil
	case db.failingWALScans > 0:
		return errUnreadableWAL
	case db.misreadsWAL:
		return corruptFrom(db.replayed())
	case db.corruptAt != 0 && db.corruptAt <= db.depth():
		return corruptFrom(db.corruptAt - 1)
	case db.depth() < db.received():
		return corruptFrom(db.depth())
	}
	return nil
}

func (s server) ResumeReplay(ctx context.Context) error {
	return s.asStandby(ctx, func() { s.db.pausedAt = 0 })
}
