package sim

import (
	"syscall"
	"time"

	"kineshim/postgres"
)

const (
	// reconnectEvery is the pause between a walreceiver's attempts.
	reconnectEvery = 500 * ms
	// keepaliveEvery is how often a walsender sends something, new or not.
	keepaliveEvery = 250 * ms
	// receiverTimeout is wal_receiver_timeout.
	receiverTimeout = 10 * second
)

// memory is what one life of PostgreSQL's shared memory has.
type memory struct {
	// ended is closed with it.
	ended   chan struct{}
	primary bool

	// follows: a standby has an upstream. receiver is its connection.
	follows  bool
	receiver *replication
	// hasReceived is true once it has had a connection.
	hasReceived bool
	// pausedAt is the depth at which a standby's replay stands still; 0: it doesn't. settingTooSmall
	// is one reason for that.
	pausedAt        int32
	settingTooSmall bool
	// corruptAt is the depth of a corrupt record that the replay has yet to reach, or 0. From then on,
	// the data directory ends before that record, and flushedTip is the last one that was received.
	corruptAt  int32
	flushedTip entry

	// sender is a primary's connection to its standby. The slot allows only one.
	sender         *replication
	slot, slotLost bool
	// solo is closed when kineshim stops acknowledging commits itself; nil: it doesn't.
	solo chan struct{}
	// acknowledged is the depth up to which commits have returned.
	acknowledged int32
	// savepointsOpen is true during a transaction with over 64 subtransactions.
	savepointsOpen bool
}

func newMemory() *memory { return &memory{ended: make(chan struct{})} }

// endMemory closes all sessions.
func (db *database) endMemory() {
	db.closeSender()
	db.closeReceiver()
	db.closeSolo()
	close(db.ended)
}

func (db *database) closeSolo() {
	if db.solo != nil {
		close(db.solo)
		db.solo = nil
	}
}

// write appends a flushed record on a primary.
func (db *database) write(byClient bool) entry {
	db.dir.tip = db.w.wal.append(db.dir.tip, byClient)
	db.w.wal[db.dir.tip].savepointsOpen = db.savepointsOpen
	if db.sender != nil {
		db.sender.send()
	}
	db.acknowledge()
	return db.dir.tip
}

// acknowledge releases the commits that the standby, or kineshim in its place, has flushed.
func (db *database) acknowledge() {
	if db.solo != nil {
		db.acknowledged = db.depth()
	}
	if db.sender != nil {
		db.acknowledged = max(db.acknowledged, db.sender.flushed)
	}
	db.m.notify()
}

// replication is a connection between a walsender and a walreceiver.
type replication struct {
	from, to *database
	pid      int
	// heard is when the standby last received anything.
	heard time.Duration
	// What the primary knows: the standby's position, its last reply, and whether it has caught up.
	flushed  int32
	replied  time.Duration
	caughtUp bool
}

// deliver runs f at the other database unless the packet is lost. Keepalives repeat what was.
func (db *database) deliver(f func()) {
	w, to := db.w, db.m.other().pg
	w.after(w.about(latency), func() {
		if w.linked(db.m, to.m) && to.runs() {
			f()
		}
	})
}

// connect is one attempt of a standby's walreceiver, and schedules the next.
func (db *database) connect(life *memory) {
	if !db.up || db.memory != life || !db.follows {
		return
	}
	w, up := db.w, db.m.other().pg
	w.after(w.about(reconnectEvery), func() { db.connect(life) })
	if c := db.receiver; c != nil && db.runs() && w.now()-c.heard > receiverTimeout {
		db.closeReceiver()
	}
	if db.receiver != nil || !db.runs() || !w.connected(db.m, up.m) || !up.runs() || !up.primary || !up.slot ||
		up.slotLost || up.sender != nil || db.canFollow(up) != nil {
		return
	}
	db.overwriteCorruptRecord(up)
	c := &replication{from: up, to: db, pid: w.unique(), heard: w.now(), flushed: db.depth(), replied: w.now()}
	db.receiver, up.sender, db.dir.newestTimeline = c, c, max(db.dir.newestTimeline, up.dir.timeline)
	w.check.must(w.wal.holds(up.dir.tip, db.dir.tip), "%s follows %s, but has other WAL", db.m.name, up.m.name)
	db.nextRecord = max(db.nextRecord, w.now()+w.catchUpTakes)
	w.say(db.m.name, "streams from %s", up.m.name)
	db.hasReceived = true
	c.keepAlive()
}

// canFollow is PostgreSQL's own judgment, by timelines and positions.
func (db *database) canFollow(up *database) error {
	end, known := up.forkPoint(db.dir.timeline)
	switch {
	case db.dir.system != up.dir.system:
		return postgres.ErrForeign
	case !known || db.depth() > end:
		return postgres.ErrDiverged
	case db.depth() < up.dir.removed:
		return postgres.ErrWALRemoved
	case up.walDenied:
		return syscall.EACCES
	}
	return nil
}

// forkPoint returns the depth up to which a timeline is part of this database's history.
func (db *database) forkPoint(timeline uint32) (depth int32, known bool) {
	for _, f := range db.dir.history {
		if f.timeline == timeline {
			return f.end, true
		}
	}
	return db.depth(), timeline == db.dir.timeline
}

// closeReceiver ends the walreceiver, and the walsender if the network lets it know.
func (db *database) closeReceiver() {
	if c := db.receiver; c != nil {
		db.receiver = nil
		db.deliver(func() {
			if c.from.sender == c {
				c.from.sender = nil
			}
		})
	}
}

// closeSender ends the walsender, and the walreceiver if the network lets it know.
func (db *database) closeSender() {
	if c := db.sender; c != nil {
		db.sender = nil
		db.deliver(func() {
			if c.to.receiver == c {
				c.to.receiver = nil
			}
		})
	}
}

func (c *replication) keepAlive() {
	if c.from.sender != c {
		return
	}
	if c.from.runs() {
		c.send()
	}
	c.from.w.after(keepaliveEvery, c.keepAlive)
}

// send has the standby flush all WAL so far, and report that.
func (c *replication) send() {
	w, to, source := c.to.w, c.to, c.from.dir
	c.from.deliver(func() {
		if to.receiver != c {
			return
		}
		c.heard = w.now()
		w.after(w.about(to.m.fsync), func() {
			if to.receiver != c || !to.runs() {
				return
			}
			if w.wal[source.tip].depth > to.depth() && w.now() >= to.nextRecord {
				if to.recordTakes > 0 {
					source.tip, to.nextRecord = w.wal.at(source.tip, to.depth()+1), w.now()+to.recordTakes
				}
				w.check.must(w.wal.holds(source.tip, to.dir.tip), "%s appends WAL that doesn't continue its own", to.m.name)
				to.dir.followTo(w.wal, source.tip, &source)
			}
			flushed := to.depth()
			to.deliver(func() { c.reported(flushed) })
		})
	})
}

func (c *replication) reported(flushed int32) {
	if up := c.from; up.sender == c {
		c.replied, c.flushed = up.w.now(), max(c.flushed, flushed)
		c.caughtUp = c.caughtUp || c.flushed >= up.depth()
		up.acknowledge()
	}
}
