package lab

import (
	"fmt"
	"time"

	"kineshim/integration/lab/testnet"
)

// beyondWitness exceeds the time after which the record no longer counts on a lost witness.
const beyondWitness = 12 * time.Second

// soloWithoutWitnessWithin is how soon after the loss of the witness the record must say solo.
const soloWithoutWitnessWithin = 25 * time.Second

// lossRows are those in which two members are lost, one after the other or at once.
var lossRows = []Row{
	{"49", "A and W lost at once, B left, S2",
		"unavailable; the operator may override, told that nothing is lost", "none", func(t *Trial) {
			t.PowerOff(t.A, t.W)
			t.isDown(t.B)
			t.serveAlone(t.B, false, "Lost: no known writes")
			t.fenced(t.B)
		}},
	{"50", "B lost, A solo, then W lost", "A keeps serving (solo needs no quorum while it keeps running)", "A",
		func(t *Trial) {
			t.PowerOff(t.B)
			t.solo(t.A)
			t.servesWithout(t.W, t.A)
			t.PowerOn(t.W)
			t.Run(time.Second) // the witness returns before the standby
		}},
	{"51", "W lost (A solo in the record, B still replicating), later A lost",
		"unavailable; the operator may promote B, told that nothing is lost", "none", func(t *Trial) {
			began := t.PowerOff(t.W)
			t.solo(t.A)
			t.PauseAtMost(began, unnoticedAtMost)
			if !t.status(t.A).GetSynchronous() {
				t.Failf("with the witness lost, commits no longer wait for the standby that is there")
			}
			t.PowerOff(t.A)
			t.isDown(t.B)
			t.serveAlone(t.B, true, t.B+" has all earlier writes")
			t.fenced(t.B)
		}},
	{"52", "W lost, later B lost", "A keeps serving", "A", func(t *Trial) {
		began := t.PowerOff(t.W)
		t.solo(t.A)
		if took := time.Since(began); took > soloWithoutWitnessWithin {
			t.Failf("the record said solo only after %s", took)
		}
		t.Run(time.Second)
		t.witnessUnnoticed(began)
		t.staysSynchronous()
		began = t.PowerOff(t.B)
		t.OnlyServes(t.A, t.hold(beyondWitness, 4*time.Second))
		t.PauseAtMost(began, stallAtMost)
		t.PowerOn(t.B)
		t.Run(time.Second) // the standby returns before the witness
	}},
	{"53", "W down, then A-B cut", "only A serves", "A", func(t *Trial) {
		t.PowerOff(t.W)
		t.solo(t.A)
		t.Fault("cut", t.A+"-"+t.B)
		t.OnlyServes(t.A, beyondWitness)
	}},
	{"53a", "A lost, B promoted and solo, then W lost", "B keeps serving", "B", func(t *Trial) {
		t.PowerOff(t.A)
		t.Serves(t.B)
		t.servesWithout(t.W, t.B)
	}},
	// The operator confirms that A is gone, but it isn't. A is solo, and serves until it learns of
	// the promotion. Its writes of that time are lost to the cluster, as the operator was warned,
	// and A saves them.
	{"53b", "A solo and cut off, an operator forces B; the cut heals",
		"A sees the higher epoch, stops, keeps its tail aside, rejoins", "B", func(t *Trial) {
			before := t.diverged(t.A)
			t.Fault("isolate", t.B)
			t.solo(t.A)
			t.Fault("isolate", t.A)
			t.Heal("isolate", t.B)
			t.Run(aWhile)
			t.lossy, t.splitBrain = true, true
			t.force(t.B, "First power off "+t.A)
			t.Serves(t.B)
			t.Heal("isolate", t.A)
			t.untilTrue("A stops", serveWithin, func() bool { return !t.state(t.A).GetGateOpen() })
			t.OnlyServes(t.B, time.Second)
			t.Armed()
			t.keptTail(t.A, before)
		}},
	{"53c", "all lose power in S1 or S2; only A returns",
		"waits for a majority once; serves alone only after an operator's confirmation", "none", func(t *Trial) {
			t.PowerOff(t.A, t.B, t.W)
			t.PowerOn(t.A)
			t.isDown(t.A)
			t.PowerOn(t.B)
			t.whoServes()
			t.PowerOn(t.W)
			t.Armed()

			t.PowerOff(t.B)
			t.solo(t.A)
			t.Run(aWhile) // for A to store that solo is committed
			t.PowerOff(t.A, t.W)
			t.PowerOn(t.A)
			t.isDown(t.A)
			t.serveAlone(t.A, false, "Lost: nothing, unless "+t.B+" has been force-promoted since")
			t.fenced(t.A)
		}},
	{"54", "A and B lose power in S2; A returns with W", "A serves, solo", "A", func(t *Trial) {
		t.PowerOff(t.A, t.B)
		t.PowerOn(t.A)
		t.solo(t.A)
		t.OnlyServes(t.A, aWhile)
	}},
	{"55", "the same; B returns with W", "B promotes", "B", func(t *Trial) {
		t.PowerOff(t.A, t.B)
		t.PowerOn(t.B)
		t.solo(t.B)
		t.OnlyServes(t.B, aWhile)
	}},
	{"56", "A and B lose power in S1; A returns", "A serves", "A", func(t *Trial) {
		t.bothLostInSolo()
		t.PowerOn(t.A)
		t.OnlyServes(t.A, aWhile)
	}},
	{"57", "A and B lose power in S1; B returns with W",
		"stays down, says why and what the operator can do", "none", func(t *Trial) {
			t.bothLostInSolo()
			t.PowerOn(t.B)
			t.isDown(t.B)
			t.PowerOn(t.A)
			t.Serves(t.A)
		}},
	{"58", "all three lose power; any two of the in-sync set and W return",
		"resumes from the Raft record", "per record", func(t *Trial) {
			for _, back := range [][]string{{t.A, t.W}, {t.B, t.W}, {t.A, t.B}} {
				t.PowerOff(t.A, t.B, t.W)
				t.PowerOn(back...)
				t.AnyServes()
				t.Repair()
				t.Armed()
			}
		}},
	// Only the replication is cut, so that B learns how far it is behind.
	{"59", "B lagging (S1), A permanently lost",
		"down; operator override shows the loss in bytes and seconds first", "operator", func(t *Trial) {
			t.Do("cut the replication of B", func() error {
				return t.Net.Cut(testnet.Cut{From: t.B, To: t.A, Only: fmt.Sprintf("tcp dport %d", postgresPort)})
			})
			t.solo(t.A)
			t.Run(aWhile)
			t.PowerOff(t.A)
			t.isDown(t.B)
			t.lossy = true
			before := t.diverged(t.A)
			preview := t.force(t.B, "bytes), the last ", "First power off "+t.A)
			if !preview.GetLossKnown() || preview.GetLossBytes() == 0 || preview.GetLossMs() <= 0 {
				t.Failf("writes are lost, but the preview says: %v", preview)
			}
			t.Serves(t.B)
			t.Repair()
			t.OnlyServes(t.B, severalLeases)
			t.armedWith(t.B)
			t.keptTail(t.A, before)
		}},
}

// servesWithout powers off another member, and checks that the solo node keeps serving.
func (t *Trial) servesWithout(lost, node string) {
	began := t.PowerOff(lost)
	t.OnlyServes(node, t.hold(beyondWitness, 5*time.Second))
	t.PauseAtMost(began, unnoticedAtMost)
}

// bothLostInSolo powers off B, so that A has writes that B lacks, and then A.
func (t *Trial) bothLostInSolo() {
	t.PowerOff(t.B)
	t.solo(t.A)
	t.PowerOff(t.A)
}

// staysSynchronous checks that without the witness, failover isn't armed but commits still wait for
// the standby: none is acknowledged while the standby's PostgreSQL is frozen.
func (t *Trial) staysSynchronous() {
	const frozenFor = 600 * time.Millisecond // less than the primary waits for a silent standby
	t.untilTrue("commits wait for B, which is streaming", serveWithin, func() bool {
		s := t.status(t.A)
		return s.Member(t.A).GetState().GetStandbyGates() && s.Member(t.B).GetState().GetStreaming()
	})
	if t.status(t.A).GetArmed() {
		t.Failf("failover is armed without a witness")
	}
	// On a busy machine, freezing takes a while both before and after the signals are sent.
	_, frozen, err := t.Strike(func() error { return t.Break("freeze-postgres", t.B) })
	t.Must(err)
	t.Run(frozenFor - time.Since(frozen))
	pause := t.Load.PauseSince(frozen)
	t.Heal("freeze-postgres", t.B)
	if pause < frozenFor/2 {
		t.Failf("writes were acknowledged while B was frozen for %s: the longest pause was %s", frozenFor, pause)
	}
	t.Writes(t.A)
}
