package lab

import (
	"context"
	"strings"
	"time"

	"kineshim/integration/harness/cluster"
	"kineshim/integration/harness/strace"
)

// Failovers must work with these disks and this link to the witness.
const (
	slowFsync    = 500 * time.Millisecond
	farRoundTrip = 300 * time.Millisecond
	farLoss      = 0.02
	// slowFailoverAtMost is the promised limit for them, and allSlowFailoverAtMost for three slow disks.
	slowFailoverAtMost, allSlowFailoverAtMost = 15 * time.Second, 20 * time.Second
	// reportedWithin is how soon the status must show a fault that would prevent a failover.
	reportedWithin = 15 * time.Second
)

var slowRows = []Row{
	{"79a", "fsync takes 500 ms on W; then A loses power", "no false failover; B within 15 s", "B", func(t *Trial) {
		defer t.slowDisks(t.W)()
		t.failsOverSlowly(slowFailoverAtMost)
	}},
	{"79b", "fsync takes 500 ms on W; then B loses power", "solo, without an election", soloA, func(t *Trial) {
		defer t.slowDisks(t.W)()
		term := t.state(t.A).GetTerm()
		t.losesStandbySlowly()
		if now := t.state(t.A).GetTerm(); now != term {
			t.Failf("Raft went from term %d to %d", term, now)
		}
	}},
	{"79c", "fsync takes 500 ms on all three; a switchover; then the primary loses power",
		"the switchover works; no false failover; a real one within 20 s", "A", func(t *Trial) {
			defer t.slowDisks(cluster.Nodes...)()
			t.switchOver()
			t.Armed()
			t.failsOverSlowly(allSlowFailoverAtMost)
		}},
	{"79d", "W has 300 ms of latency and 2% loss; then A loses power", "stays armed; B within 15 s", "B", func(t *Trial) {
		defer t.farWitness(farRoundTrip)()
		t.failsOverSlowly(slowFailoverAtMost)
	}},
	{"79e", "W has 300 ms of latency and 2% loss; then B loses power", "solo", soloA, func(t *Trial) {
		defer t.farWitness(farRoundTrip)()
		t.losesStandbySlowly()
	}},
	{"79f", "W has 600 ms of latency and 2% loss; then A loses power", "the election takes longer, but completes", "B",
		func(t *Trial) {
			defer t.farWitness(2 * farRoundTrip)()
			t.Run(aWhile)
			t.PowerOff(t.A)
			t.Serves(t.B)
		}},
}

// failsOverSlowly checks that the cluster stays armed for a while, and then cuts the primary's power.
func (t *Trial) failsOverSlowly(limit time.Duration) {
	primary := t.AnyServes()
	epoch := t.Epoch(primary)
	for end := time.Now().Add(reportedWithin); time.Now().Before(end); {
		t.OnlyServes(primary, time.Second)
		if why := t.status(primary).GetNotArmed(); len(why) > 0 {
			t.Failf("not armed: %s", strings.Join(why, "; "))
		}
	}
	if now := t.Epoch(primary); now != epoch {
		t.Failf("epoch %d became %d", epoch, now)
	}
	began := t.PowerOff(primary)
	t.Serves(cluster.Other(primary))
	t.OnlyServes(cluster.Other(primary), aWhile)
	t.PauseAtMost(began, limit)
}

func (t *Trial) losesStandbySlowly() {
	t.Run(aWhile)
	began := t.PowerOff(t.B)
	t.Mode(t.A, "solo")
	t.OnlyServes(t.A, severalLeases)
	t.PauseAtMost(began, stallAtMost)
}

func (t *Trial) farWitness(roundTrip time.Duration) (restore func()) {
	t.Logf("FAULT the witness has a round-trip time of %v, with %v%% loss", roundTrip, 100*farLoss)
	undo, err := t.Net.Delay(t.W, roundTrip, farLoss)
	t.Must(err)
	return func() { t.Must(undo()) }
}

// slowDisks delays each fsync of the nodes' main processes, but not those of PostgreSQL.
func (t *Trial) slowDisks(nodes ...string) (restore func()) {
	t.Logf("FAULT fsync takes %v on %s", slowFsync, strings.Join(nodes, ", "))
	var restores []func()
	for _, node := range nodes {
		restore, err := strace.Delay(context.Background(), t.PID(node), "fsync,fdatasync", slowFsync)
		t.Must(err)
		restores = append(restores, restore)
	}
	return func() {
		for _, restore := range restores {
			restore()
		}
	}
}
