package sim

import "time"

// replacedSideScenarios run with a remote witness.
var replacedSideScenarios = []scenario{
	{"one side of a split is replaced before it has met the other", func(w *world) {
		w.splitCluster()
		off(w.a, w.w)
		w.keep(w.b).replaceOtherSide()

		w.heal()
		off(w.w)
		w.copied.redirect(true, w.a, w.b)
		w.await("a is rebuilt", 2*time.Minute, func() bool {
			w.require(!w.a.runs() || !w.a.process.voter.Status().WasSplit, "a has learned of the split")
			return w.armed()
		})

		w.require(w.a.status().Member("a").GetState().GetLostWrites() != "", "a reports no lost writes")
		w.recoverFromCopy()
	}},
}
