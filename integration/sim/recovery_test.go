package sim

import (
	"time"

	"kineshim/status/checks/checkstest"
)

// recoveryScenarios have one failure each, from which the cluster must recover by itself.
var recoveryScenarios = []scenario{
	{"an undisturbed cluster is quiet", func(w *world) {
		w.sleep(20 * second) // for the first scrubs
		lines := len(w.trace.lines)
		w.stays("armed", time.Minute, w.armed)
		w.require(len(w.trace.lines) == lines, "something was logged")
	}},
	{"the primary's process dies", func(w *world) {
		w.a.kill(true)
		w.b.takesOver(w.timing.Silence) // sooner than by its silence
	}},
	{"the primary's PostgreSQL dies", func(w *world) {
		w.a.killPostgres()
		w.b.takesOver(2 * second)
	}},
	{"the primary's PostgreSQL hangs", func(w *world) {
		w.a.suffer("freeze-postgres", forever)
		w.b.takesOver(10 * second)
	}},
	{"both PostgreSQL hang", func(w *world) {
		w.a.suffer("freeze-postgres", forever)
		w.b.suffer("freeze-postgres", 5*second)
		w.sleep(second)
		w.await("a write", 30*second, w.writes())
	}},
	{"a solo primary's PostgreSQL hangs", func(w *world) {
		w.loseStandby()
		w.a.suffer("freeze-postgres", forever)
		w.sleep(second)
		w.a.takesOver(25 * second)
	}},
	{"the primary's writes stall", func(w *world) {
		w.a.stickWriter()
		w.b.takesOver(15 * second)
	}},
	{"the primary's disk becomes read-only", func(w *world) {
		w.a.suffer("read-only", forever)
		w.b.takesOver(10 * second)
	}},
	{"the primary's disk is nearly full", func(w *world) {
		w.a.suffer("low-disk", forever)
		w.b.takesOver(5 * second)
	}},
	{"the primary has a damaged page", func(w *world) {
		w.a.suffer("bad-page", 0)
		w.b.takesOver(10 * second)
		w.b.rearms()
	}},
	{"the primary's virtual address is unreachable", func(w *world) {
		w.a.suffer("vip-down", forever)
		w.b.takesOver(10 * second)
		w.stays("not armed", 10*second, func() bool { return !w.armed() })
	}},
	{"a switchover and back", func(w *world) {
		for _, m := range []*machine{w.b, w.a} {
			m.promote()
			m.takesOver(2 * second)
			m.rearms()
		}
	}},
	{"the standby dies during a switchover", func(w *world) {
		w.b.promote()
		w.catch("a drains", w.a.wants("drain"))
		w.b.kill(true)
		w.sleep(100 * ms)
		w.a.takesOver(10 * second)
	}},
	{"both servers are stopped in turn", func(w *world) {
		w.b.stop(3 * second)
		w.await("a is solo", second, w.solo)
		w.a.rearms()
		w.a.stop(3 * second)
		w.b.takesOver(2 * second)
	}},
	{"both others are lost at once", func(w *world) {
		off(w.b, w.w)
		w.sleep(w.timing.Silence)
		w.staysUnavailable(10 * second)
		on(w.w)
		w.a.takesOver(10 * second)
	}},
	{"a snapshot is restored", func(w *world) {
		w.a.restoreSnapshot()
		w.catch("the engine restarts", w.a.wants("start-engine"))
		w.a.takesOver(second)
	}},
	{"all certificates are renewed, then the power fails", func(w *world) {
		for _, m := range w.machines {
			m.renewCertificate()
		}
		w.sleep(ms)
		w.blackout()
	}},
	{"a running standby is replaced", func(w *world) {
		w.replaceTakes = 5 * second
		w.b.suffer("replace", 0)
		w.await("b learns that it is out", 10*second, w.b.wants("void"))
	}},
	{"the leader's disk is full when it adds a voter", func(w *world) {
		w.replaceTakes = 5 * second
		w.w.suffer("replace", 0)
		w.await("the new witness starts", 10*second, func() bool { return !w.w.lost })

		w.b.suffer("full-disk", 10*second) // so that b doesn't lead and add the voter itself
		w.a.suffer("full-disk", 5*second)
		w.sleep(10 * second)
		w.a.rearms()
	}},
	{"the primary's disk fails while the witness restarts", func(w *world) {
		w.w.suffer("kill", 2*second)
		w.sleep(400 * ms)
		w.a.suffer("read-only", forever)
		w.b.takesOver(15 * second)
	}},
	{"the primary returns without data", func(w *world) { w.primaryReturnsWith(dataDir{}) }},
	{"the primary returns with an old image", func(w *world) {
		old := w.a.pg.dir
		w.locked(func() { restoreOldCopy(w, &old) })
		w.primaryReturnsWith(old)
	}},
	{"the primary returns with another database", func(w *world) {
		other := w.a.pg.dir
		other.system++
		w.primaryReturnsWith(other)
	}},
	{"the primary returns with an interrupted copy", func(w *world) {
		half := w.a.pg.dir
		half.complete = false
		w.primaryReturnsWith(half)
	}},
	{"both restart, the primary without data", func(w *world) {
		w.blackout()
		w.a.damage(func(_ *world, d *dataDir) { *d = dataDir{} })
		on(w.a, w.w)
		w.sleep(second)
		on(w.b)
		w.b.takesOver(20*second + 3*w.timing.RestartWait)
	}},
	{"the standby returns with an old image", func(w *world) {
		w.b.suffer("old-copy", 0)
		w.sleep(ms)
		off(w.a)
		w.staysUnavailable(time.Minute)
	}},
	{"the standby lacks WAL for its recovery", func(w *world) { w.standbyIsCloned("missing-wal") }},
	{"the standby's PostgreSQL doesn't start", func(w *world) { w.standbyIsCloned("bad-control") }},
	{"the standby has a damaged page", func(w *world) { w.standbyIsCloned("bad-page") }},
	{"the standby needs WAL that the primary has removed", func(w *world) {
		w.loseStandby()
		w.sleep(5 * second)
		w.a.loseSlot()
		on(w.b)
		w.await("b is cloned", 10*second, w.b.wants("rebuild-by-clone"))
	}},
	{"the standby's replay is paused", func(w *world) {
		w.b.suffer("pause-replay", forever)
		w.await("a is solo", 5*second, w.solo)
	}},
	{"the standby's settings are too small", func(w *world) {
		w.b.suffer("small-setting", 0)
		w.await("b restarts", 5*second, w.b.wants("restart-for-larger-settings"))
	}},
	{"the standby's disk fails", func(w *world) {
		for _, kind := range []string{"full-disk", "read-only"} {
			w.b.suffer(kind, 10*second)
			w.await("a is solo", 5*second, w.solo)
			w.a.rearms()
		}
	}},
	{"a standby that stalls again is given time", func(w *world) {
		w.loseWitness()
		for range 3 {
			w.b.suffer("freeze-postgres", 2*second)
			w.sleep(5 * second)
		}
		w.a.takesOver(5 * second)
	}},
	{"the witness's disk becomes read-only", func(w *world) {
		w.w.suffer("read-only", forever)
		w.fillLog(2)
		w.await("a is solo", 8*second, w.solo)
		off(w.b)
		w.a.takesOver(5 * second)
	}},
	{"the standby can't reach the witness", func(w *world) {
		w.cutBetween(w.b, w.w)
		w.await("not armed", noticeWithin, func() bool { return !w.armed() })
	}},
	{"all disks take 500 ms per fsync", func(w *world) {
		for _, m := range w.machines {
			m.slowDisk(500 * ms)
		}
		w.sleep(5 * second)
		w.require(w.paired(), "not paired")
		off(w.a)
		w.b.takesOver(25 * second)
	}},
	{"the only electable node's disk stalls, and recovers during its campaign", func(w *world) {
		w.loseWitness()
		endStall := w.a.slowDisk(10 * second)
		w.a.setPaused(true, 0)
		defer w.a.setPaused(false, 10*second)
		w.sleep(ms)
		heal := w.cutBetween(w.a, w.b)
		w.sleep(35 * second)
		endStall()
		w.sleep(50 * second) // for the write in progress, and the next test of the disk
		heal()
		w.await("a leads", 15*second, w.a.leads)
	}},
	{"a standby that may not take over gives the leadership back", func(w *world) {
		w.cutBetween(w.a, w.b)
		w.await("a is solo", 5*second, w.solo)
		off(w.a)
		w.await("b leads", 20*second, w.b.leads)
		on(w.a)
		w.a.takesOver(time.Minute)
	}},
	{"a standby that can't reach the primary, but hears it, gives the leadership back", func(w *world) {
		w.loseStandby()
		off(w.a)
		on(w.b)
		w.await("b leads", 20*second, w.b.leads)
		w.cut([2]*machine{w.b, w.a})
		w.b.suffer("kill", ms)
		w.await("b leads again", 20*second, w.b.leads)
		on(w.a)
		w.a.takesOver(time.Minute)
	}},
	{"no voter can reach the primary after a power cut, though its messages arrive", func(w *world) {
		w.blackout()
		w.cut([2]*machine{w.b, w.a}, [2]*machine{w.w, w.a})
		on(w.b, w.w)
		w.await("b leads", 20*second, w.b.leads)
		on(w.a)
		w.b.takesOver(10*second + 3*w.timing.RestartWait)
	}},
	{"only the witness can reach the primary after a power cut that shortens the standby's WAL", func(w *world) {
		w.blackout()
		w.b.damage(shortenWAL)
		w.cut([2]*machine{w.b, w.a})
		on(w.b, w.w)
		w.await("b leads", 20*second, w.b.leads)
		on(w.a)
		w.a.takesOver(10*second + 3*w.timing.RestartWait)
		w.require(w.check.unsaved == 0, "writes were lost")
	}},
	{"a primary with shortened WAL yields to the standby", func(w *world) {
		w.blackout()
		w.a.damage(shortenWAL)
		on(w.b, w.a)
		w.b.takesOver(20 * second)
		w.require(w.check.forced == 0, "writes were lost")
	}},
	{"a primary with shortened WAL waits for a hung standby", func(w *world) {
		w.shortenWALBehindHungStandby(w.timing.RestartWait / 2)
		w.b.takesOver(20 * second)
		w.require(w.check.forced == 0, "writes were lost")
	}},
	{"a standby that hangs for too long saves the writes that the primary lost", func(w *world) {
		w.shortenWALBehindHungStandby(forever)
		w.b.suffer("no-resources", 3*w.timing.RestartWait) // or its restart would end the hang
		w.await("an unverified promotion", 4*w.timing.RestartWait, func() bool { return w.check.unsaved != 0 })
		w.await("b saves the writes", time.Minute, func() bool { return w.check.unsaved == 0 })
		w.a.rearms()
	}},
	{"a standby with shortened WAL waits for the primary", func(w *world) {
		w.blackout()
		w.b.damage(shortenWAL)
		on(w.b, w.w)
		w.sleep(w.timing.RestartWait / 2)
		on(w.a)
		w.await("a write", 20*second, w.writes())
		w.require(w.check.forced == 0, "writes were lost")
	}},
	{"a late standby saves the writes that the primary lost", func(w *world) {
		w.primaryLosesWrites()
		on(w.b)
		w.a.rearms()
		w.require(len(checkstest.Report(w.b.status()).Warnings()) > 0, "the operator isn't warned")
	}},
	{"a late standby that doesn't start keeps the writes that the primary lost", func(w *world) {
		w.primaryLosesWrites()
		w.b.change(func() { w.b.pg.dir.damage = badControlFile })
		on(w.b)
		w.a.rearms()
	}},
	{"a standby that may not read its data keeps it", func(w *world) {
		w.b.kill(false)
		w.b.change(func() { w.b.pg.denied = true })
		w.b.start()
		clones := w.b.wants("rebuild-by-clone")
		w.stays("b is not cloned", 60*second, func() bool { return !clones() })

		w.b.change(func() { w.b.pg.denied = false })
		w.a.rearms()
	}},
	{"a standby keeps its data while the primary may not read its WAL", func(w *world) {
		w.loseStandby()
		w.a.change(func() { w.a.pg.walDenied = true })
		on(w.b)
		clones, rewinds := w.b.wants("rebuild-by-clone"), w.b.wants("rebuild-by-rewind")
		w.stays("b is not rebuilt", 40*second, func() bool { return !clones() && !rewinds() && !w.armed() })

		w.a.change(func() { w.a.pg.walDenied = false })
		w.a.rearms()
	}},
	{"a restarted primary that can't load its table falls back to the standby", func(w *world) {
		w.blackout()
		w.restartsProvisionally()
		w.a.spoil(badCatalog) // after its check
		w.b.takesOver(30 * second)
	}},
	{"a restarted primary is cut off before it serves", func(w *world) {
		w.blackout()
		w.restartsProvisionally()
		w.a.isolate()
		w.b.takesOver(10*second + w.timing.RestartWait)
	}},
	{"PostgreSQL is upgraded", func(w *world) {
		w.b.upgradePostgres(0)
		w.b.takesOver(10 * second)
		w.b.rearms()
	}},
	{"an upgrade is started during a clone", func(w *world) {
		w.b.kill(false)
		w.b.damage(func(_ *world, d *dataDir) { *d = dataDir{} })
		w.sleep(3 * second)
		w.b.start()
		w.catch("b is cloned", w.b.wants("rebuild-by-clone"))
		w.sleep(300 * ms)
		w.b.upgradePostgres(0)
		w.catch("a stops writes", w.a.wants("stop-writes"))
		var cloned bool
		w.locked(func() { cloned = w.b.pg.dir.complete })
		w.require(cloned, "b is about to take over during its clone")
		w.b.takesOver(20 * second)
		w.b.rearms()
	}},
	{"an operator returns to the former database", func(w *world) {
		former := w.record().SystemID
		w.b.upgradePostgres(0)
		w.catch("b adopts the copy", w.b.wants("adopt"))
		off(w.b)
		w.a.force(20 * second)
		w.a.takesOver(30 * second)
		w.require(w.record().SystemID == former, "the cluster has another database")
	}},
}

func (w *world) primaryReturnsWith(d dataDir) {
	w.a.kill(false)
	w.a.damage(func(_ *world, old *dataDir) { *old = d })
	w.a.start()
	w.b.takesOver(20 * second)
	w.b.rearms()
}

func (w *world) standbyIsCloned(fault string) {
	w.b.suffer(fault, second)
	w.await("b is cloned", 30*second, w.b.wants("rebuild-by-clone"))
	w.a.rearms()
}

// primaryLosesWrites has a serve without a write that only b has, which is off.
func (w *world) primaryLosesWrites() {
	w.blackout()
	w.a.damage(shortenWAL)
	on(w.a, w.w)
	w.a.takesOver(10*second + w.timing.RestartWait)
	w.require(w.check.unsaved != 0, "nothing was lost")
}

// shortenWALBehindHungStandby restarts a without a write that b's PostgreSQL received after it last
// answered a query.
func (w *world) shortenWALBehindHungStandby(hangs time.Duration) {
	w.awaitUnobservedWrite(w.b)
	w.b.suffer("freeze-postgres", hangs)
	off(w.a)
	w.a.damage(shortenWAL)
	on(w.a)
}

// restartsProvisionally restores all power so that a begins a provisional epoch.
func (w *world) restartsProvisionally() {
	on(w.a, w.w)
	w.await("a leads", 10*second, w.a.leads)
	on(w.b)
	w.catch("a's epoch is provisional", func() bool { return w.record().Provisional() })
}
