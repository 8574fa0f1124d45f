package explore

import (
	"testing"
	"time"

	"kineshim/internal/record"
)

// Each case does what a broken rule might, and then the same with the fault that the manual names.
// node1 is the primary, and paired.
func TestExceptions_CannotBeEarnedAfterTheLoss(t *testing.T) {
	type change = func(w *world, node1, node2 *node)

	proposal := func(w *world, kind record.Kind, n *node) *version {
		rec := w.raft.committed
		next := rec.apply(record.Command{Kind: kind, Epoch: rec.Epoch, By: n.name(), Node: n.name(), Timeline: rec.Timeline})
		if next == nil {
			t.Fatalf("the record refuses %s", kind)
		}
		return next
	}
	var (
		node1Loses    change = func(w *world, node1, _ *node) { w.loseWAL(node1) }
		node2Loses    change = func(w *world, _, node2 *node) { w.loseWAL(node2) }
		goSolo        change = func(w *world, node1, _ *node) { w.commit(proposal(w, record.Solo, node1)) }
		proposeSolo   change = func(w *world, node1, _ *node) { w.raft.inDoubt = proposal(w, record.Solo, node1) }
		takeOver      change = func(w *world, _, node2 *node) { w.commit(proposal(w, record.Promote, node2)) }
		proposeToTake change = func(w *world, _, node2 *node) { w.raft.inDoubt = proposal(w, record.Promote, node2) }
		drop          change = func(w *world, _, _ *node) { w.dropProposal() }
		node1Exits    change = func(w *world, node1, _ *node) { w.exit(node1) }
		node1IsSlow   change = func(_ *world, node1, _ *node) { node1.db.startIsSlow = true }
		cutLink       change = func(w *world, _, _ *node) { w.linkCut = true }
		anyFault      change = func(w *world, _, _ *node) { w.noteFault() }
		node1Promotes change = func(w *world, node1, _ *node) { w.promote(node1) }
		node2Waits    change = func(w *world, _, node2 *node) {
			w.elect(node2)
			for range slowStartWait / time.Second {
				w.noteWaited(node2, time.Second)
				w.exchange()
			}
			w.noteEndOfWait(node2)
		}
	)

	for name, c := range map[string]struct {
		changes []change
		want    exception
	}{
		"solo after the loss":               {[]change{node1Loses, goSolo}, noException},
		"solo before the loss":              {[]change{goSolo, node1Loses}, truncatedWhileSolo},
		"going solo before the loss":        {[]change{proposeSolo, node1Loses}, truncatedWhileSolo},
		"going solo in vain":                {[]change{proposeSolo, node1Loses, drop}, noException},
		"a takeover after the loss":         {[]change{node2Loses, takeOver}, noException},
		"a takeover before the loss":        {[]change{takeOver, node2Loses}, truncatedInTakeover},
		"a takeover in vain":                {[]change{proposeToTake, node2Loses, drop}, noException},
		"a wait for a server that answers":  {[]change{node2Loses, node2Waits}, noException},
		"a wait for a silent server":        {[]change{node2Loses, cutLink, node2Waits}, otherServerLate},
		"a wait for a start that isn't run": {[]change{node2Loses, node1Exits, node2Waits}, noException},
		"a wait for a slow start":           {[]change{node2Loses, node1Exits, node1IsSlow, node2Waits}, otherPostgresLate},
		"a promotion that is given up":      {[]change{node2Loses, node1Promotes, node1Exits}, noException},
		"a promotion that meets a fault":    {[]change{node2Loses, node1Promotes, anyFault}, promotionInterrupted},
	} {
		w := starts(t)[0].world
		for _, apply := range c.changes {
			apply(&w, &w.nodes[0], &w.nodes[1])
		}

		n := &w.nodes[w.ledger.faultyDisk]
		if got := w.exceptionFor(n, w.missing(n)); got != c.want {
			t.Errorf("%s: exceptionFor() = %q, want %q", name, got, c.want)
		}
	}
}
