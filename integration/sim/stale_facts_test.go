package sim

import (
	"time"

	"kineshim/raftwitness/incarnation/registry"
)

// In these scenarios, a node must not act on what it knew before a restart.
var staleFactScenarios = []scenario{
	{"the primary's PostgreSQL alone loses WAL while the standby hangs", func(w *world) {
		w.awaitUnobservedWrite(w.a, w.b)
		w.b.suffer("freeze-postgres", 10*second)
		w.a.crashWithShortWAL()

		w.sleep(second)
		w.b.takesOver(20 * second)
		w.requireNoLoss()
	}},
	{"the standby's PostgreSQL alone loses WAL while the primary loses power", func(w *world) {
		w.awaitUnobservedWrite(w.b)
		w.b.crashWithShortWAL()
		w.a.suffer("power", 10*second)

		w.a.takesOver(20 * second)
		w.requireNoLoss()
	}},
	{"a standby with shortened WAL streams from a primary whose observations hang", func(w *world) {
		w.a.suffer("hung-monitor", forever)
		w.sleep(second)
		w.locked(func() { w.catchUpTakes = 10 * second })
		w.b.crashWithShortWAL()

		w.sleep(30 * second)
		w.requireNoLoss()
	}},
	{"a standby with shortened WAL doesn't replace a locked-out primary", func(w *world) {
		openPort := w.lockOutPrimaryWithMoreWAL()
		openPort()
		w.a.takesOver(20 * second)
		w.requireNoLoss()
	}},
	{"an operator stops a locked-out primary that has more WAL", func(w *world) {
		w.lockOutPrimaryWithMoreWAL()
		w.a.stop(forever)
		w.b.takesOver(time.Minute)
	}},
	{"the primary's PostgreSQL loses WAL while the standby is suspended", func(w *world) {
		w.awaitUnobservedWrite(w.a, w.b)
		w.b.suffer("hung-monitor", 4*second) // so that its first answer has the old position
		w.b.suffer("suspend", 3*second)
		w.a.crashWithShortWAL()

		w.sleep(second)
		w.b.takesOver(20 * second)
		w.requireNoLoss()
	}},
	{"a standby loses WAL between an unverified takeover and its promotion", func(w *world) {
		w.blackout()
		on(w.b, w.w)
		w.catch("b's takeover is committed", func() bool { return w.primary() == w.b })
		w.b.crashWithShortWAL()
		w.b.takesOver(time.Minute)

		on(w.a)
		w.a.savesLostWrites()
	}},
	{"a paused cluster's standby has more WAL, and is briefly gone", func(w *world) {
		w.a.setPaused(true, 0)
		w.sleep(second)
		w.a.crashWithShortWAL()

		for _, absence := range []string{"stop", "isolate", "kill-postgres"} {
			w.sleep(w.timing.RestartWait + second)
			w.b.suffer(absence, 2*second)
			w.staysUnavailable(5 * second)
		}

		w.a.setPaused(false, 10*second)
		w.b.takesOver(20 * second)
		w.requireNoLoss()
	}},
	{"a standby loses WAL between its takeover and its promotion", func(w *world) {
		off(w.a)
		w.catch("b's takeover is committed", func() bool { return w.primary() == w.b })
		w.b.crashWithShortWAL()
		w.staysUnavailable(w.timing.RestartWait / 2)

		on(w.a)
		w.a.takesOver(20 * second)
		w.requireNoLoss()
	}},
	{"a standby loses power and WAL between its takeover and its promotion", func(w *world) {
		off(w.a)
		w.catch("b's takeover is committed", func() bool { return w.primary() == w.b })
		w.b.suffer("short-wal", second)
		w.b.takesOver(2 * w.timing.RestartWait)

		on(w.a)
		w.a.savesLostWrites()
	}},
	{"a new primary restarts with shortened WAL, and the record of its takeover", func(w *world) {
		w.b.restartWithoutSnapshots()
		w.b.promote()
		w.catch("b's takeover is committed", func() bool { return w.primary() == w.b })
		w.restartWithOutdatedRecord(w.b)
	}},
	{"a standby restarts with shortened WAL, and the record of a provisional epoch", func(w *world) {
		w.b.restartWithoutSnapshots()
		w.blackout()
		on(w.machines...)
		w.catch("a's epoch is provisional", func() bool { return w.record().Provisional() })
		w.a.suffer("freeze-postgres", registry.WriteDelay+400*ms) // so that b stores this record
		w.restartWithOutdatedRecord(w.b)
	}},
	{"a standby loses WAL after the primary has drained for a switchover", func(w *world) {
		w.timing.RestartWait = second // on b, from its restart
		w.b.promote()
		w.catch("a has drained", w.a.wants("relieve"))
		w.b.suffer("short-wal", 100*ms)

		w.sleep(30 * second)
		w.require(w.check.losses == 0, "writes were lost")
	}},
	{"a provisional primary's PostgreSQL crashes once while the fallback has shortened WAL", func(w *world) {
		off(w.a)
		off(w.b)
		w.b.damage(shortenWAL)
		on(w.a)
		on(w.b)

		w.catch("a's PostgreSQL is promoted", w.a.wants("commit-epoch"))
		w.require(w.record().Provisional(), "a's epoch is not provisional")
		w.a.killPostgres()

		w.a.takesOver(time.Minute)
		w.requireNoLoss()
	}},
	{"a solo primary with shortened WAL doesn't learn whether its next epoch has begun", func(w *world) {
		w.loseWitness()
		w.a.crashWithShortWAL()
		w.catch("a proposes its next epoch", w.a.wants("restart-epoch"))
		off(w.b)
		w.staysUnavailable(10 * second)

		on(w.b)
		w.b.savesLostWrites()
	}},
	{"a hung standby saves the writes that a solo primary lost", func(w *world) {
		w.loseWitness()
		w.awaitUnobservedWrite(w.b)
		w.b.suffer("freeze-postgres", forever)
		off(w.a)
		w.a.damage(shortenWAL)
		on(w.a)

		w.b.savesLostWrites()
	}},
	{"a standby saves lost writes twice in one epoch", func(w *world) {
		w.primaryLosesWrites()
		on(w.b)
		w.a.rearms()
		epoch := w.record().Epoch

		w.loseWitness()
		w.a.suffer("cut", 5*second)
		w.a.suffer("no-resources", second)
		w.a.crashWithShortWAL()

		w.b.savesLostWrites()
		w.require(w.record().Epoch == epoch, "a has begun another epoch")
	}},
	{"a standby saves the writes that a solo primary lost at an unrecorded fork", func(w *world) {
		w.loseWitness()
		w.a.suffer("cut", 10*second)
		w.a.suffer("no-resources", second)
		w.a.crashWithShortWAL()
		w.sleep(5 * second)
		w.a.killPostgres()

		w.b.savesLostWrites()
	}},
	{"a standby that doesn't start keeps the writes that a solo primary lost", func(w *world) {
		w.loseWitness()
		off(w.b)
		w.b.spoil(badControlFile)
		w.a.suffer("no-resources", second)
		w.a.crashWithShortWAL()
		w.sleep(3 * second)

		on(w.b)
		w.b.savesLostWrites()
	}},

	// The common cases must not pay for those.
	{"a verified standby takes over from a locked-out primary that has more WAL", func(w *world) {
		w.b.change(func() { w.b.pg.nextRecord = w.now() + 10*second })
		w.await("a has more WAL", second, func() bool { return w.a.pg.depth() > w.b.pg.depth() })
		w.a.blockInbound()

		w.b.takesOver(10 * second)
		w.requireNoLoss()
	}},
	{"a solo primary resumes without a majority or a comparison", func(w *world) {
		w.loseStandby()
		off(w.w)
		epoch := w.record().Epoch
		w.a.killPostgres()

		w.sleep(10 * ms)
		w.a.takesOver(2 * second)
		w.require(w.record().Epoch == epoch, "a has begun another epoch")
	}},
	{"a standby whose PostgreSQL has restarted is verified again", func(w *world) {
		w.b.killPostgres()
		w.sleep(3 * second)
		w.await("armed", 10*second, w.armed)

		off(w.a)
		w.b.takesOver(2 * second)
		w.requireNoLoss()
	}},
	{"an ordinary failover ends in a rewind without lost writes", func(w *world) {
		heal := w.a.isolate()
		w.b.takesOver(5 * second)
		heal()

		w.await("a is rewound", 20*second, w.a.wants("rebuild-by-rewind"))
		w.b.rearms()
		w.requireNoLoss()
	}},
	{"a failed probe precedes a slow switchover", func(w *world) {
		w.locked(func() { w.catchUpTakes = 10 * second })
		w.a.suffer("hung-monitor", 2500*ms)
		w.sleep(second)
		w.b.suffer("short-wal", 100*ms)
		w.sleep(1200 * ms)

		w.b.suffer("switchover", 0)
		w.await("a waits for b's WAL", second, w.a.wants("drain"))
		w.stays("a is writable again, and keeps leading", 5*second, w.a.leads)
	}},
}

// awaitUnobservedWrite waits until no agent of the machines has seen the newest acknowledged write.
func (w *world) awaitUnobservedWrite(machines ...*machine) {
	w.catch("an acknowledged write is not observed yet", func() bool {
		for _, m := range machines {
			acknowledged := m.pg.dir.lsn(w.wal[w.check.floor].depth)
			if m.process.agent.View().In.Local.LSN >= acknowledged {
				return false
			}
		}
		return true
	})
}

func (m *machine) crashWithShortWAL() {
	m.killPostgres()
	m.damage(shortenWAL)
}

// restartWithoutSnapshots leaves the standby's registry as the only record of what is committed.
func (m *machine) restartWithoutSnapshots() {
	off(m)
	m.w.locked(func() { m.w.snapshotAfter = 256 })
	m.w.sleep(2 * second)

	on(m)
	m.other().rearms()
	m.w.sleep(2 * second)
}

// restartWithOutdatedRecord cuts all power just after the next pairing, before the machine has stored
// that any later entry is committed. It returns first, with shortened WAL, and must wait.
func (w *world) restartWithOutdatedRecord(m *machine) {
	w.catch("the nodes are paired", func() bool { return w.record().Paired() })
	pairedAt := w.check.floor
	w.catch("a write is acknowledged", func() bool { return w.check.floor != pairedAt })
	w.blackout()

	m.damage(shortenWAL)
	w.require(!w.check.has(m), "%s has lost no acknowledged write", m.name)

	on(m)
	w.sleep(second)
	rec, _ := m.process.voter.Record()
	w.require(rec.Timeline == 0, "%s knows the epoch's timeline", m.name)

	on(w.w)
	w.staysUnavailable(w.timing.RestartWait / 2)

	on(m.other())
	m.other().takesOver(20 * second)
	w.requireNoLoss()
}

// lockOutPrimaryWithMoreWAL leaves the cluster unavailable, with advice on b.
func (w *world) lockOutPrimaryWithMoreWAL() (openPort func()) {
	w.blackout()
	w.b.damage(shortenWAL)
	openPort = w.a.blockInbound()
	on(w.b, w.w)
	w.await("b leads", 20*second, w.b.leads)

	on(w.a)
	w.staysUnavailable(4 * w.timing.RestartWait)
	w.b.shows("open that port, or stop kineshim on a")
	return openPort
}

// requireNoLoss requires that no write was lost, and that nothing says otherwise.
func (w *world) requireNoLoss() {
	w.require(w.check.losses == 0, "writes were lost")
	for _, e := range w.record().History {
		w.require(!e.Notes().UnverifiedPromotion, "revisions have jumped in epoch %d", e.Epoch)
	}
	for _, m := range w.machines[:2] {
		w.require(m.process == nil || len(m.process.agent.LostWrites.Sets()) == 0, "%s reports lost writes", m.name)
	}
}

// savesLostWrites requires that the primary loses a write, and that the machine saves it.
func (m *machine) savesLostWrites() {
	m.w.await("the primary loses a write", time.Minute, func() bool { return m.w.check.unsaved != 0 })
	m.w.await(m.name+" saves it", 2*time.Minute, func() bool { return m.w.check.unsaved == 0 })
	m.w.sleep(second)
	m.w.require(len(m.process.agent.LostWrites.Sets()) > 0, "%s reports no lost writes", m.name)
}
