package sim

import "time"

// raceScenarios reach the narrow moments for which single safety rules exist. Random histories meet
// them too rarely to kill those rules' mutants.
var raceScenarios = []scenario{
	{"the primary doesn't learn that it has paired", func(w *world) {
		w.loseStandby()
		on(w.b)
		w.catch("a proposes to pair", func() bool { return w.a.newestRecord().Paired() })
		w.a.losesAcknowledgments()
		w.b.takesOver(10*second + w.timing.RestartWait)
		w.sleep(5 * second)
	}},
	{"the standby stalls while Raft is slow", func(w *world) {
		w.w.slowDisk(400 * ms)
		w.b.slowDisk(400 * ms)
		w.b.suffer("freeze-postgres", forever)
		w.await("a is solo", 10*second, w.solo)
	}},
	{"one statement writes more than the link carries", func(w *world) {
		epoch := w.record().Epoch
		w.b.change(func() { w.b.pg.recordTakes = 100 * ms })
		w.a.change(func() {
			for range 300 {
				w.a.pg.write(false)
			}
		})
		w.await("a is solo", 6*second, w.solo)
		w.stays("a serves", 10*second, w.a.serves)
		w.b.change(func() { w.b.pg.recordTakes = 0 })
		w.await("paired", time.Minute, w.paired)
		w.require(w.record().Epoch == epoch, "the primary has changed")
	}},
	{"a lagging standby is paired", func(w *world) {
		for range 3 {
			w.b.suffer("freeze-postgres", 2*second)
			w.await("a is solo", 5*second, w.solo)
			w.await("b has caught up", 5*second, func() bool { return w.check.has(w.b) })
			end := w.b.slowDisk(200 * ms)
			w.await("paired", time.Minute, w.paired)
			end()
		}
	}},
	{"a backend crashes while commits wait for the standby", func(w *world) {
		w.b.suffer("freeze-postgres", 900*ms)
		w.catch("a commit waits", func() bool { return w.wal[w.a.pg.dir.tip].revision > w.wal[w.b.pg.dir.tip].revision })
		w.a.suffer("crash-backend", 0)
		w.sleep(second)
	}},
	{"the standby loses its data before it learns that it is paired", func(w *world) {
		w.loseStandby()
		on(w.b)
		w.catch("paired", w.paired)
		w.b.kill(false)
		w.b.damage(func(_ *world, d *dataDir) { *d = dataDir{} })
		w.net.SetRefused("a", "b", true)
		w.b.start()
		w.sleep(5 * second)
		w.net.SetRefused("a", "b", false)
	}},
	{"the primary is frozen in the middle of a read", func(w *world) {
		w.catch("a reads", func() bool { return w.a.process.engine.reading })
		w.a.suffer("freeze", 3*second)
		w.b.takesOver(2 * second)
		w.sleep(3 * second)
	}},
	{"an overruled primary hears of it only from the other node", func(w *world) {
		w.loseStandby()
		heal := w.a.isolate()
		w.a.suffer("full-disk", forever)
		on(w.b)
		w.b.force(15 * second)
		w.b.takesOver(20 * second)
		w.net.SetRefused("b", "a", true)
		heal()
		w.sleep(5 * second)
		w.net.SetRefused("b", "a", false)
	}},
	{"the witness restarts while the standby campaigns", func(w *world) {
		w.soloWithCurrentLogs()

		// b tells a of each new run of the witness. Over a cut link, that call would outlast a's lease.
		healRaft := w.cutRaftBetween(w.a, w.b)

		for i := 0; i < 15 && !w.b.leads(); i++ {
			w.sleep(600*ms + w.random(500*ms))
			heal := w.cutBetween(w.a, w.w)
			w.w.kill(false)
			w.w.start()
			w.sleep(300 * ms)
			heal()
		}

		healRaft()
	}},
	{"a new leader is slow to apply the last entry", func(w *world) {
		w.a.setPaused(true, 0)
		w.catch("a has applied it", func() bool { return w.record().Paused })
		w.a.kill(true)
		w.b.slowDisk(100 * ms)
		w.await("b has a lease", 10*second, func() bool { return w.b.process.voter.LeaseLeft() > 0 })
	}},
	{"heartbeats are acknowledged late", func(w *world) {
		healWitness := w.cut([2]*machine{w.w, w.a})
		w.cut([2]*machine{w.b, w.a})
		w.sleep(w.timing.Silence / 4)
		w.cut([2]*machine{w.a, w.w}, [2]*machine{w.a, w.b})
		w.sleep(w.timing.Silence / 2)
		healWitness()
		w.b.takesOver(5 * second)
	}},
	{"a leader doesn't learn that its offer was taken", func(w *world) {
		w.b.slowDisk(10 * ms)
		w.b.promote()
		w.catch("b campaigns", func() bool { return w.b.process.voter.Status().LeaderName == "" })
		w.a.isolate()
		w.b.takesOver(10 * second)
	}},
	{"the standby dies before it takes an offer", func(w *world) {
		w.b.slowDisk(100 * ms)
		w.b.promote()
		w.catch("a has offered its leadership", func() bool { return w.a.process.voter.Status().Forfeited })
		w.b.powerOff()
		w.await("a serves again", 20*second, w.a.writes())
		w.requireNoLoss()
	}},
	{"the news of a death arrives during the next life", func(w *world) {
		w.soloWithCurrentLogs()
		dead := w.a.process
		w.a.suffer("kill-mute", ms)
		w.sleep(second)
		w.a.takesOver(10 * second)
		w.soloWithCurrentLogs()
		w.cutBetween(w.a, w.b)
		for range 10 {
			w.sleep(300 * ms)
			dead.announceDeath()
			heal := w.cut([2]*machine{w.a, w.w})
			w.schedule(20*ms, heal)
		}
	}},
	{"the witness answers heartbeats while its disk hangs", func(w *world) {
		resume := w.soloWithCurrentLogs()
		w.w.slowDisk(forever)
		w.fillLog(2)
		w.sleep(2 * second)
		resume()
		w.stays("solo", 3*second, w.solo)
	}},
	{"a solo primary doesn't learn that the upgrade is recorded", func(w *world) {
		w.soloWithCurrentLogs()
		w.a.change(func() { w.a.process.engine.slowRead = 12 * second })
		w.sleep(second)
		w.proposesUpgrade()
		w.a.losesAcknowledgments()
		w.b.takesOver(10 * second)
		w.sleep(20 * second)
	}},
	{"the primary dies when it has proposed the upgrade", func(w *world) {
		w.proposesUpgrade()
		w.a.losesAcknowledgments()
		w.a.kill(false)
		w.b.takesOver(10 * second)
	}},
	{"an upgrade is started again while the first may yet be recorded", func(w *world) {
		w.b.upgradePostgres(0)
		w.catch("a stops writes", w.a.wants("stop-writes"))
		w.w.slowDisk(2 * second)
		w.b.slowDisk(2 * second)
		w.catch("a proposes the upgrade", w.a.hasUpgradeInLog)
		w.b.suffer("kill", ms)
		w.sleep(300 * ms)
		w.b.upgradePostgres(0)
		w.sleep(10 * second)
	}},
	{"the standby is replaced in the middle of its upgrade", func(w *world) {
		w.replaceTakes = 10 * second
		w.b.upgradePostgres(0)
		w.catch("a stops writes", w.a.wants("stop-writes"))
		w.sleep(10 * ms)
		w.b.suffer("freeze", second)
		w.b.markForReplacement()
		w.replaceAll()
		w.sleep(3 * second)
		w.a.takesOver(20 * second)
	}},
	{"the standby completes its upgrade before it can be replaced", func(w *world) {
		w.b.upgradePostgres(0)
		w.catch("a stops writes", w.a.wants("stop-writes"))
		w.b.markForReplacement()

		w.await("b is the primary", 10*second, func() bool { return w.primary() == w.b })
		w.replaceAll()
		w.await("b is replaced", 2*time.Minute, func() bool { return !w.b.lost })
	}},
	{"only the standby is left, with an upgrade that may be recorded", func(w *world) {
		w.proposesUpgrade()
		w.cut([2]*machine{w.b, w.a}, [2]*machine{w.w, w.a})
		w.catch("b has the proposal", w.b.hasUpgradeInLog)
		off(w.a, w.w)
		w.sleep(5 * second)
		upgraded := w.b.pg.next.system
		w.require(w.b.serveAlone(), "b refuses to serve alone")
		w.b.takesOver(15 * second)
		w.require(w.record().SystemID == upgraded, "b serves the former database")
	}},
	{"a switchover is abandoned while a commit waits for the standby", func(w *world) {
		w.w.suffer("stalled-disk", 4*second) // so that a stays paired
		off(w.b)
		w.sleep(300 * ms)

		w.a.suffer("low-disk", forever)
		w.await("a stops its engine", second, w.a.wants("drain"))
		w.a.takesOver(30 * second)
	}},
}

// losesAcknowledgments lets the machine's last proposal reach the others, and cuts it off before
// their responses arrive.
func (m *machine) losesAcknowledgments() {
	m.w.cut([2]*machine{m.other(), m}, [2]*machine{m.w.w, m})
	m.w.sleep(5 * ms)
	m.isolate()
}

// soloWithCurrentLogs makes a solo, while b's voter stays up to date and could be elected.
func (w *world) soloWithCurrentLogs() (resume func()) {
	resume = w.b.pauseReplay(false)
	w.await("a is solo", 5*second, w.solo)
	w.sleep(second)
	return resume
}

func (w *world) proposesUpgrade() {
	w.b.upgradePostgres(0)
	w.catch("a proposes the upgrade", w.a.hasUpgradeInLog)
}

func (m *machine) hasUpgradeInLog() bool { return m.newestRecord().FormerSystemID != 0 }
