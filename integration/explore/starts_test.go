package explore

import (
	"slices"
	"testing"
	"time"

	"kineshim/internal/record"
)

// start is where histories begin. The model reaches it by itself, from a cluster that was just
// created.
type start struct {
	name  string
	world world
}

func starts(t *testing.T) []start {
	paired := initialized(t)
	paired.runUntilQuiet()
	if paired.ledger.violation != "" {
		t.Fatalf("VIOLATION: %s, in a new cluster without a fault", paired.ledger.violation)
	}
	if !paired.recovered() {
		t.Fatalf("a new cluster isn't armed: %q", paired.nodes[0].process.state.NotArmed)
	}

	withoutStandby, withoutWitness := paired, paired
	withoutStandby.powerOff(&withoutStandby.nodes[1])
	withoutWitness.witnessDown = true
	for _, w := range []*world{&withoutStandby, &withoutWitness} {
		if w.runUntilQuiet(); !w.serves(&w.nodes[0]) || !w.raft.committed.Solo() {
			t.Fatalf("node1 doesn't continue solo: %q", w.nodes[0].plan().Closed)
		}
	}

	paired.writeBegins = true // so that a fault can meet a write in progress
	return []start{
		{"node1 is the primary, and paired", paired},
		{"node1 is solo, because node2 is off", withoutStandby},
		{"node1 is solo, because the witness is down", withoutWitness},
	}
}

// initialized returns a world in which node1 has created the cluster, and node2 has no data yet.
func initialized(t *testing.T) world {
	created := new(version).apply(record.Command{
		Kind: record.Init, By: names[0], Node: names[0], ClusterID: "explore", SystemID: systemID,
		Members: []record.Member{
			{Name: names[0], ServerID: "1", Role: record.Data},
			{Name: names[1], ServerID: "2", Role: record.Data},
			{Name: witnessName, ServerID: "3", Role: record.Witness},
		},
	})
	if created == nil {
		t.Fatal("the record refuses to be initialized")
	}

	w := world{
		now:    bootedAt.Add(time.Hour),
		raft:   raft{committed: created},
		nodes:  [2]node{{id: 0}, {id: 1}},
		ledger: ledger{faultyDisk: nobody, soloServer: nobody},
	}
	for i, n := range w.both() {
		n.process.record, n.storedRecord = created, created
		n.db = database{wal: wal{{timeline: 1}}, complete: i == 0}
		w.boot(n)
	}
	return w
}

// runUntilQuiet takes the moves that are in turn, without faults and repairs, until none changes
// anything.
func (w *world) runUntilQuiet() {
	changes := func(m move) bool {
		if m.kind > pause || !m.when(w) {
			return false
		}
		before := w.fingerprint()
		w.take(&m)
		return w.fingerprint() != before
	}

	w.settle()
	for moves := 0; moves < maxMoves && slices.ContainsFunc(allMoves, changes); {
		moves++
	}
}
