package sim

import "time"

// In these scenarios, a repair or a rejoin waits for something that doesn't come. It must proceed,
// or the status must name the error and a remedy that works.
var waitScenarios = []scenario{
	{"the standby fails all queries after a power cut", func(w *world) {
		w.blackout()
		w.b.spoil(failingQueries)
		on(w.machines...)

		w.a.takesOver(w.timing.RestartWait + 10*second)
		w.b.isRepaired()
	}},
	{"the primary fails all queries after a power cut", func(w *world) {
		w.blackout()
		w.a.spoil(failingQueries)
		on(w.machines...)

		w.b.takesOver(w.timing.RestartWait + 10*second)
		w.a.isRepaired()
	}},
	{"a running standby begins to fail all queries", func(w *world) {
		w.b.spoil(failingQueries)
		w.sleep(20 * second)
		w.require(!w.armed(), "it is armed")

		w.b.isRepaired()
		w.requireNoLoss()
	}},
	{"a running primary begins to fail all queries", func(w *world) {
		w.a.spoil(failingQueries)
		w.b.takesOver(20 * second)
		w.a.isRepaired()
		w.requireNoLoss()
	}},
	{"a solo primary that fails all queries keeps serving", func(w *world) {
		w.loseStandby()
		w.a.spoil(failingQueries)
		on(w.b)
		w.stays("a serves", time.Minute, w.a.serves)
		w.b.shows(errNoFunction.Message)

		w.forceAsAdvised()
	}},
	{"a solo primary fails all queries after a restart", func(w *world) {
		w.loseStandby()
		w.a.spoil(failingQueries)
		w.a.killPostgres()
		on(w.b)
		w.b.keepsData(30 * second)
		w.b.shows(errNoFunction.Message)

		w.forceAsAdvised()
	}},
	{"an intact standby whose observations hang is only restarted", func(w *world) {
		w.b.suffer("hung-monitor", forever)
		w.b.keepsData(time.Minute)
		w.require(w.armedUnder(w.a)(), "it isn't armed")
		w.requireNoLoss()
	}},
	{"a damaged standby can't start for its recheck", func(w *world) {
		w.loseStandby()
		w.b.spoil(badTablePage)
		on(w.b)
		w.catch("b finds the damage", w.b.hasVerdict)
		w.b.suffer("no-resources", time.Minute)
		w.b.suffer("kill", ms)

		w.sleep(50 * second)
		w.a.shows("fix what keeps b from rejoining", "wait: the damaged data")
		w.b.isRepaired()
	}},
	{"the clones of a returning standby keep failing", func(w *world) {
		w.loseStandby()
		w.sleep(5 * second)
		w.a.loseSlot()
		w.b.change(func() { w.b.pg.cloneFails = true })
		on(w.b)

		w.sleep(20 * second)
		w.a.comesToSay("pg_basebackup has failed", 5*second)
		w.b.change(func() { w.b.pg.cloneFails = false })
	}},
}

// forceAsAdvised follows the status on b, which replaces a.
func (w *world) forceAsAdvised() {
	w.b.shows("on b run shimctl promote b --force")
	w.a.stop(forever)
	w.await("a has stopped", time.Minute, w.a.stopped)

	w.b.force(20 * second)
	w.b.takesOver(30 * second)
}
