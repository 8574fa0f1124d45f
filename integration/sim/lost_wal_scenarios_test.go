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
}

var lostWALMutants = []mutant{
	broken("erased-forks-trusted", "a fallback that restarts before its promotion is unverified",
		byScenario("a fallback loses WAL"), always(inDecide, "len(in.Record.Forks) > 0")),
	broken("failed-start-ends-wait", "only a comparison of the WAL shortens the wait after a restart",
		byScenario("the node with more WAL starts at"),
		before(inDecide, "couldServeInstead :=", "if peer.CannotStart { return 0 }")),
	broken("silence-ends-wait", "that wait starts over when the other node goes silent",
		byScenario("the link fails briefly during"), skip(inDecide, "waited = min(waited, in.Peer.Silent)")),
}
