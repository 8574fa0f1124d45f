package sim

import (
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

// In these scenarios, a node with a healthy disk can't simply start and follow.
var rejoinScenarios = []scenario{
	{"late return: the WAL since the fork is gone", func(w *world) {
		w.failOverWithTail()
		w.b.loseSlot()

		on(w.a)
		w.b.rearms()
		w.a.wasRebuilt(0, 1)
		w.requireNoAlarm()
	}},
	{"small return: a clone transfers less", func(w *world) {
		w.failOverWithTail()
		w.a.change(func() { w.a.pg.isSmall = true })

		on(w.a)
		w.b.rearms()
		w.a.wasRebuilt(0, 1)
		w.requireNoAlarm()
	}},
	{"small return: that clone fails", func(w *world) {
		w.failOverWithTail()
		w.a.change(func() { w.a.pg.isSmall, w.a.pg.cloneFails = true, true })

		on(w.a)
		w.b.rearms()
		w.a.wasRebuilt(1, 0)
		w.requireNoAlarm()
	}},
	{"late return: that WAL is removed during the rewind", func(w *world) {
		w.failOverWithTail()
		on(w.a)
		w.catch("a is being rewound", func() bool { return !w.a.pg.dir.complete })
		w.b.loseSlot()
		w.catch("a is rewound", func() bool { return w.a.pg.dir.complete })
		w.a.suffer("power", second)

		w.b.rearms()
		w.a.wasRebuilt(1, 1)
		w.requireNoAlarm()
	}},
	{"late return: lost writes are saved before the clone", func(w *world) {
		w.blackout()
		w.b.damage(func(w *world, d *dataDir) { d.tip = w.wal.at(d.tip, w.b.pg.depth()-5) })
		on(w.b, w.w)
		w.b.takesOver(time.Minute)
		w.sleep(10 * second)
		w.b.loseSlot()

		on(w.a)
		w.a.savesLostWrites()
		w.b.rearms()
		w.a.wasRebuilt(0, 1)
	}},

	{"open savepoints: the standby reboots", func(w *world) {
		commit := w.replicateSavepoints()
		w.b.suffer("power", 5*second)
		w.b.keepsData(45 * second)
		w.a.shows("long transaction", "disk", "--force")
		w.require(!w.armed() && w.a.serves(), "a must serve solo")

		commit()
		w.a.rearms()
		w.b.wasRebuilt(0, 0)
		w.requireNoAlarm()
	}},
	{"open savepoints: a power cut", func(w *world) {
		w.replicateSavepoints()
		w.blackout()
		on(w.b, w.w)
		w.await("b leads", 10*second, w.b.leads)
		on(w.a)

		w.a.rearms()
		w.b.wasRebuilt(0, 0)
		w.requireNoAlarm()
	}},
	{"open savepoints: the primary can't hear the leading standby", func(w *world) {
		w.replicateSavepoints()
		w.cut([2]*machine{w.b, w.a})
		w.await("a is solo", 5*second, w.solo)
		off(w.a)
		w.await("b leads", 10*second, w.b.leads)

		on(w.a)
		w.a.takesOver(time.Minute)
	}},
	{"open savepoints: the former primary has diverged", func(w *world) {
		w.replicateSavepoints()
		w.failOverWithTail()
		on(w.a)

		w.b.rearms()
		w.a.wasRebuilt(0, 1)
		w.requireNoAlarm()
	}},
	{"open savepoints: an old record names the standby the primary", func(w *world) {
		w.replicateSavepoints()
		w.failOverWithTail()
		w.a.isolate()
		on(w.a)
		w.sleep(5 * second)

		restored, _ := w.a.process.voter.Record()
		w.require(restored.Primary == "a", "the restored record names %q the primary", restored.Primary)
	}},
	{"open savepoints: the primary is lost", func(w *world) {
		w.replicateSavepoints()
		w.catch("a has one more record", func() bool { return w.a.pg.depth() == w.b.pg.depth()+1 })
		off(w.machines...)
		acknowledged := w.check.floor
		on(w.b, w.w)
		w.forcePendingStandby()
		w.require(w.wal.holds(w.b.pg.dir.tip, acknowledged), "b lacks acknowledged writes")
		w.requireExactFork()
	}},
	{"open savepoints: a takeover is interrupted", func(w *world) {
		w.replicateSavepoints()
		w.interruptTakeover()
		on(w.b)
		w.b.takesOver(time.Minute)
		w.requireExactFork()

		on(w.a)
		w.b.rearms()
	}},
	{"open savepoints: an interrupted takeover loses WAL", func(w *world) {
		w.replicateSavepoints()
		w.interruptTakeover()
		w.b.damage(shortenWAL)
		on(w.a, w.b)

		w.a.savesLostWrites()
		w.b.rearms()
	}},
	{"open savepoints: the primary loses the commit", func(w *world) {
		commit := w.replicateSavepoints()
		beforeCommit := w.a.pg.dir.tip
		commit()
		w.sleep(second)
		w.blackout()
		w.a.damage(func(_ *world, d *dataDir) { d.tip = beforeCommit })

		on(w.a, w.w)
		w.await("a has finished its recovery", 10*second, w.a.pg.runs)
		on(w.b)

		w.b.rearms()
		w.a.wasRebuilt(0, 1)
	}},
	{"open savepoints: the standby loses its primary while it waits", func(w *world) {
		w.replicateSavepoints()
		w.b.suffer("power", 5*second)
		w.await("b follows", 30*second, w.b.wants("start-following"))
		w.sleep(5 * second)
		off(w.a)
		w.forcePendingStandby()
	}},
}

// failOverWithTail leaves a powered off, with WAL that b lacks.
func (w *world) failOverWithTail() {
	w.awaitUnreplicatedWrite()
	heal := w.a.isolate()
	w.sleep(300 * ms)
	off(w.a)
	heal()

	w.b.takesOver(5 * second)
	w.sleep(10 * second)
	w.require(!w.wal.holds(w.b.pg.dir.tip, w.a.pg.dir.tip), "a has not diverged")
}

// awaitUnreplicatedWrite returns while a client's write is on its way from a to b. Cutting the link at any
// other moment may leave the client waiting for a write that b has, and a then writes no other.
func (w *world) awaitUnreplicatedWrite() {
	isAhead := func() bool { return w.wal[w.a.pg.dir.tip].revision > w.wal[w.b.pg.dir.tip].revision }

	// b may have received an earlier write, and would flush it despite the cut.
	w.catch("b has all of a's writes", func() bool { return !isAhead() })
	w.catch("a has a write that b lacks", isAhead)
}

// interruptTakeover leaves both nodes powered off. The record names b the primary, which has not been
// promoted, and a has one record that b lacks.
func (w *world) interruptTakeover() {
	w.catch("a has one more record", func() bool { return w.a.pg.depth() == w.b.pg.depth()+1 })
	heal := w.a.isolate()
	off(w.a)

	w.catch("b is about to be promoted", w.b.wants("promote"))
	off(w.b)
	heal()
	w.require(w.b.pg.dir.timeline == w.a.pg.dir.timeline, "b has begun a timeline")
}

// requireExactFork requires that b's history says where its WAL differs from a's. From that position
// on, a is rewound, and saves its lost writes.
func (w *world) requireExactFork() {
	fork, _ := w.b.pg.forkPoint(w.a.pg.dir.timeline)
	common := w.wal[w.wal.common(w.a.pg.dir.tip, w.b.pg.dir.tip)].depth
	w.require(fork == common, "the timelines fork at record %d, but the WAL differs after %d", fork, common)
}

func (w *world) replicateSavepoints() (commit func()) {
	commit = w.primary().openSavepoints()
	w.sleep(second)
	return commit
}

// forcePendingStandby requires that b waits for an operator, and follows its status.
func (w *world) forcePendingStandby() {
	w.staysUnavailable(35 * second)
	w.b.shows("shimctl promote b --force", "wait for the failover")

	w.b.force(10 * second)
	w.b.takesOver(20 * second)
	for _, e := range w.record().History {
		if e.Epoch == w.record().Epoch && e.Notes().UnverifiedPromotion {
			return
		}
	}
	w.require(false, "the promotion isn't noted as unverified")
}

// wasRebuilt requires the numbers of rewinds and clones of existing data.
func (m *machine) wasRebuilt(rewinds, clones int) {
	m.w.require(m.pg.rewinds == rewinds && m.pg.reclones == clones, "%s had %d rewinds and %d clones; want %d and %d",
		m.name, m.pg.rewinds, m.pg.reclones, rewinds, clones)
}

func (w *world) requireNoAlarm() {
	for _, m := range w.machines[:2] {
		for _, c := range m.report().Where(health.Condition.Fails) {
			w.require(c.Code != healthcode.DataRepaired && c.Code != healthcode.WritesLost, "%s says: %s", m.name, c.Summary)
		}
	}
}
