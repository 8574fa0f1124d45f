package sim

import "time"

// These scenarios confirm histories that the search in integration/explore has found.
var exploredScenarios = []scenario{
	{"a standby that doesn't start has writes of an unrecorded timeline", func(w *world) {
		w.loseWitness()
		w.b.promote()
		w.catch("b's takeover is committed", func() bool { return w.primary() == w.b })
		w.b.suffer("freeze-postgres", 2*second) // so that it has no majority when it is promoted
		w.catch("a knows of it", func() bool {
			rec, _ := w.a.process.voter.Record()
			return rec.Primary == w.b.name
		})
		heal := w.cutBetween(w.a, w.b)
		w.b.takesOver(10 * second)

		healRaft := w.cutRaftBetween(w.a, w.b) // so that a streams, but b can't record its timeline
		heal()
		w.catch("a has b's writes", func() bool { return w.wal.holds(w.a.pg.dir.tip, w.check.floor) })
		off(w.a, w.b)
		healRaft()
		w.require(w.record().Timeline == 0, "b has recorded its timeline")

		w.b.damage(shortenWAL)
		on(w.b, w.w)
		w.b.takesOver(time.Minute)
		w.require(w.check.unsaved != 0, "a has no write that b has lost")

		w.a.suffer("no-resources", 5*second)
		on(w.a)
		w.b.rearms()
	}},
	{"a former primary follows without being observed, and then has lost writes", func(w *world) {
		w.b.promote()
		w.catch("a is about to follow", w.a.wants("follow"))
		w.a.suffer("hung-monitor", 20*second)
		w.b.takesOver(10 * second)
		w.catch("a has b's writes", func() bool { return w.wal.holds(w.a.pg.dir.tip, w.check.floor) })

		w.b.crashWithShortWAL()
		w.b.takesOver(10 * second)
		w.require(w.check.unsaved != 0, "a has no write that b has lost")
		w.b.rearms()
	}},
	{"a takeover is committed after its node has lost WAL and proposed again", func(w *world) {
		off(w.a)
		w.catch("b is about to take over", w.b.wants("freeze"))
		w.w.suffer("full-disk", w.timing.RestartWait+10*second)
		w.catch("b proposes", w.b.wants("take-over"))
		w.sleep(second)

		w.b.crashWithShortWAL()
		w.sleep(second)
		w.await("b proposes again", w.timing.RestartWait+5*second, w.b.wants("take-over"))
		w.require(w.primary() == w.a, "the first proposal is committed already")

		w.b.takesOver(2 * time.Minute)
		on(w.a)
		w.b.rearms()
	}},
	{"a node with less WAL proposes its takeover in vain, and then falls back", func(w *world) {
		w.blackout()
		w.b.damage(shortenWAL)
		on(w.b, w.w)
		w.catch("b is about to take over", w.b.wants("freeze"))
		heal := w.b.isolate()
		w.catch("b proposes", w.b.wants("take-over"))

		on(w.a)
		w.await("a leads", 10*second, w.a.leads)
		heal()
		w.catch("a's epoch is provisional", func() bool { return w.record().Provisional() })
		off(w.a)

		w.b.takesOver(time.Minute)
		on(w.a)
		w.b.rearms()
	}},
}

var exploredMutants = []mutant{
	broken("unrecorded-timeline-unchecked", "a stopped node on a timeline that the record lacks may hold lost writes",
		byScenario("a standby that doesn't start has writes"),
		patch{inDecide, "in.Record.ForkOf(in.Local.Timeline); !recorded", "$0 && !MUTANT"}),
	broken("unobserved-timeline-trusted", "a former primary that isn't observed may hold lost writes",
		byScenario("a former primary follows without"), always(inDecide, "local.UnresponsiveFor == 0")),
	broken("takeover-position-lowered", "a second proposal doesn't lower the WAL position that verifies a takeover",
		byScenario("a takeover is committed after its node"),
		before(inState, "t.tookOverAt = max(t.tookOverAt, in.Local.LSN)", "t.tookOverAt = 0")),
	broken("proposed-takeover-trusted", "a takeover that was only proposed doesn't verify the WAL",
		byScenario("a node with less WAL proposes"),
		before(inDecide, "reachesTakeover :=", "takeoverLSN = max(takeoverLSN, in.Local.TookOverAt)")),
}
