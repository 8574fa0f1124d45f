package sim

import "time"

// In these scenarios, one disk loses flushed WAL, and the other server has those writes.
var lostWALScenarios = []scenario{
	{"a fallback loses WAL before its promotion", func(w *world) {
		w.blackout()
		on(w.b, w.w)
		w.await("b leads", 10*second, w.b.leads)
		on(w.a)
		w.catch("a's epoch is provisional", func() bool { return w.record().Provisional() })
		off(w.a)

		w.catch("b's fallback is committed", func() bool { return w.primary() == w.b })
		w.require(!w.record().EpochState().MustCheckLostWrites, "b was unverified before it lost WAL")
		w.b.crashWithShortWAL()
		on(w.a)

		w.await("a server writes", 2*time.Minute, w.writes())
	}},
	{"the node with more WAL starts at its second attempt", func(w *world) {
		w.blackout()
		w.a.damage(shortenWAL)
		w.b.suffer("no-resources", 3*second)
		on(w.machines...)

		w.b.takesOver(time.Minute)
		w.requireNoLoss()
	}},
	{"the link fails briefly during the slow recovery of the node with more WAL", func(w *world) {
		w.blackout()
		w.a.damage(shortenWAL)
		on(w.a, w.w)
		w.await("a leads", 10*second, w.a.leads)
		recovered := w.b.slowDisk(20 * second)
		on(w.b)

		w.staysUnavailable(w.timing.RestartWait + 5*second)
		w.a.suffer("cut", 700*ms)
		w.staysUnavailable(15 * second)

		recovered()
		w.b.takesOver(time.Minute)
		w.requireNoLoss()
	}},

	{"an overruled solo primary saves its writes", func(w *world) {
		off(w.b)
		w.await("a is solo", 10*second, w.solo)
		w.overruleSoloPrimary()
		w.returnsWithLostWrites()
	}},
	{"an overruled primary saves the writes of a timeline that its successor has begun too", func(w *world) {
		w.resumeWithoutStandby()
		w.overruleSoloPrimary()
		w.returnsWithLostWrites()
	}},
	{"an overruled primary saves its writes after its successor has restarted", func(w *world) {
		w.resumeWithoutStandby()
		w.overruleSoloPrimary()
		w.sleep(20 * second)
		w.b.suffer("power", second)
		w.sleep(2 * second)
		w.b.takesOver(time.Minute)
		w.returnsWithLostWrites()
	}},
	{"an overruled primary saves the writes after its successor's corrupt record", func(w *world) {
		w.loseToCorruptRecord()
		w.forceNamingLoss(2)
		w.returnsWithLostWrites()
	}},
	{"an overruled primary saves its writes when it is enrolled after serve --alone", func(w *world) {
		w.resumeWithoutStandby()
		off(w.a, w.w)
		on(w.b)
		w.sleep(10 * second)
		w.require(w.b.serveAlone(), "b refuses to serve alone")
		w.b.takesOver(time.Minute)

		w.replaceAll()
		w.a.savesLostWrites()
	}},
}

// resumeWithoutStandby leaves a serving on a timeline that begins at the end of b's WAL.
func (w *world) resumeWithoutStandby() {
	w.catch("both have the same WAL", func() bool { return w.a.pg.dir.tip == w.b.pg.dir.tip })
	off(w.machines...)
	on(w.a, w.w)
	w.a.takesOver(time.Minute)
}

// overruleSoloPrimary turns a off after it has acknowledged a write that b lacks, and forces the
// promotion of b.
func (w *world) overruleSoloPrimary() {
	w.a.takesOver(10 * second)
	w.await("b lacks a write", 10*second, func() bool { return !w.check.has(w.b) })
	off(w.a)
	on(w.b)
	w.b.force(time.Minute)
	w.b.takesOver(time.Minute)
}

func (w *world) returnsWithLostWrites() {
	on(w.a)
	w.a.savesLostWrites()
	w.b.rearms()
	w.b.reportsLostWrites(w.a, "WRITES MAY HAVE BEEN LOST")
}

var lostWALMutants = []mutant{
	broken("overruled-primary-unchecked", "a primary that an operator has replaced saves its writes",
		byScenario("an overruled solo primary"),
		inside(inDecide, "func (in *Input) mayBeOverruled() bool {", "return false")),
	broken("overruled-timelines-ignored", "that includes timelines whose numbers its successor has used",
		byScenario("an overruled primary saves the writes of a timeline"), never(inActions, "in.IsOverruledPrimary()")),
	broken("erased-forks-trusted", "a fallback that restarts before its promotion is unverified",
		byScenario("a fallback loses WAL"), always(inDecide, "len(in.Record.Forks) > 0")),
	broken("outdated-record-trusted", "a record that may be outdated doesn't verify the WAL",
		byScenario("a new primary restarts with shortened WAL"),
		patch{inDecide, "in.Raft.Leads() && in.hasWALUpToTakeover()",
			"(MUTANT || in.Raft.Leads()) && in.hasWALUpToTakeover()"}),
	broken("failed-start-ends-wait", "only a comparison of the WAL shortens the wait after a restart",
		byScenario("the node with more WAL starts at"),
		before(inDecide, "couldServeInstead :=", "if peer.CannotStart { return 0 }")),
	broken("silence-ends-wait", "that wait starts over when the other node goes silent",
		byScenario("the link fails briefly during"), skip(inDecide, "waited = min(waited, in.Peer.Silent)")),
}
