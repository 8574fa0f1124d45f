package lab

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"time"

	"kineshim/integration/harness/cluster"
	"kineshim/integration/lab/testnet"
	"kineshim/proto"
)

const (
	// slowLink makes a clone slow enough to be interrupted.
	slowLink = "limit rate over 2 mbytes/second"
	// switchoverCrashes is how often row 68 tries. Each time, the fault hits another moment of the
	// switchover, which takes about 100 ms.
	switchoverCrashes = 4
	// powerCycles is how often row 70 cuts the power.
	powerCycles = 6
)

// timingRows are those in which a failure hits a certain moment of a change.
var timingRows = []Row{
	{"60", "A dies while B is being cloned or rewound", "down until A returns", "none", func(t *Trial) {
		t.Fault("wipe", t.B)
		t.solo(t.A)
		t.Do("the link to B is slow", func() error { return t.Net.Cut(testnet.Cut{From: t.A, To: t.B, Only: slowLink}) })
		t.Heal("wipe", t.B)
		t.Until("B is being cloned", serveWithin, func(context.Context) string {
			if st := t.state(t.B); st.GetRole() != "cloning" || st.GetProgress().GetDoneBytes() == 0 {
				return fmt.Sprintf("it is %s, %v", st.GetRole(), st.GetProgress())
			}
			return ""
		})
		t.downUntilAReturns()
	}},
	// Without the witness, A can't record B. Everything else is ready for pairing, and it stays
	// that way until A is lost.
	{"61", "A dies just before B is recorded in-sync", "S1: down", "none", func(t *Trial) {
		t.Fault("kill-node", t.B)
		t.solo(t.A)
		t.Fault("cut", t.A+"-"+t.W)
		t.Heal("kill-node", t.B)
		t.untilTrue("every commit waits for B", serveWithin, func() bool { return t.state(t.A).GetStandbyGates() })
		t.Run(time.Second)
		t.Mode(t.A, "solo")
		t.downUntilAReturns()
	}},
	{"62", "A dies just after B is recorded in-sync", "promote B", "B", func(t *Trial) {
		t.Fault("kill-node", t.B)
		t.solo(t.A)
		t.Heal("kill-node", t.B)
		t.quickly("B is recorded in sync", t.A, func(s *proto.StatusResponse) bool { return s.GetMode() == "paired" })
		t.PowerOff(t.A)
		t.Serves(t.B)
	}},
	// The postmaster has to perform PostgreSQL's promotion, which is delayed while it is frozen.
	{"63", "B crashes after the promotion is committed, before PostgreSQL is promoted",
		"B finishes on restart; A may not resume", "B", func(t *Trial) {
			t.Fault("freeze-postmaster", t.B)
			t.promotionIsCommitted()
			if st := t.state(t.B); st.GetRole() == "primary" {
				t.Fatalf("PostgreSQL on B is already promoted")
			}
			t.PowerOff(t.B)
			t.PowerOn(t.A)
			t.noneServes(severalLeases)
			t.PowerOn(t.B)
			t.Serves(t.B)
		}},
	{"64", "W crashes in the middle of a promotion, after the commit", "the promotion completes", "B", func(t *Trial) {
		began := t.promotionIsCommitted()
		t.PowerOff(t.W)
		t.Serves(t.B)
		t.OnlyServes(t.B, beyondWitness)
		t.PauseAtMost(began, failoverAtMost)
	}},
	{"65", "B promoted, then dies; A comes back", "A is not in-sync: down until B returns", "none", func(t *Trial) {
		t.PowerOff(t.A)
		t.Serves(t.B)
		t.Run(time.Second)
		t.PowerOff(t.B)
		t.PowerOn(t.A)
		t.isDown(t.A)
		t.PowerOn(t.B)
		t.Serves(t.B)
	}},
	// B lacks writes. It would get a majority with a witness that had forgotten that A went solo.
	{"66", "A solo, W wiped, A lost, B and blank W up", "down", "none", func(t *Trial) {
		t.PowerOff(t.B)
		t.solo(t.A)
		t.blankWitness()
		t.PowerOff(t.A)
		t.PowerOn(t.B)
		t.Start(t.W)
		t.says(t.B, t.W, "wiped", "shimctl witness replace")
		t.isDown(t.B, "there is no majority")
		t.advises(t.B, "bring back "+t.A)
		t.advisesLastResort(t.B, "shimctl serve --alone")
		t.PowerOn(t.A)
		t.Serves(t.A)
		t.Replace(t.W)
	}},
	// A is frozen while its lease is still valid and commits are in progress. It resumes when B
	// serves and the links are healed.
	{"67", "partition heals while the old primary still believes",
		"the higher epoch wins; the old tail (never acknowledged) is kept aside for inspection, then discarded",
		"B", func(t *Trial) {
			before := t.diverged(t.A)
			t.Fault("isolate", t.A)
			t.Run(200 * time.Millisecond)
			t.Fault("freeze", t.A)
			t.Serves(t.B)
			t.Run(aWhile)
			t.Repair() // the links first
			t.OnlyServes(t.B, aWhile)
			t.Armed()
			t.keptTail(t.A, before)
		}},
	{"68", "A crashes during a switchover",
		"B completes it, or A stays primary; never neither for longer than a failover", "one", func(t *Trial) {
			for i := range switchoverCrashes {
				p := t.AnyServes()
				began := t.Fault("switchover", cluster.Other(p))
				t.Run(time.Duration(i*30+rand.IntN(20)) * time.Millisecond)
				t.PowerOff(p)
				t.AnyServes()
				t.PauseAtMost(began, failoverAtMost)
				t.PowerOn(p)
				t.asked.Wait()
				t.Armed()
			}
		}},
	{"69", "an operator runs pg_ctl promote on B by hand",
		"kineshim refuses to serve from it; B is rebuilt", "A", func(t *Trial) {
			pid, err := t.Find(t.B, "postmaster")
			t.Must(err)
			server, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid))
			t.Must(err)
			t.Do("an operator runs pg_ctl promote on B", func() error {
				out, err := t.Net.Run(t.B, "", "setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups", "--",
					filepath.Join(filepath.Dir(server), "pg_ctl"), "-D", t.pgdata(t.B), "promote")
				t.Logf("pg_ctl says: %s", strings.ReplaceAll(strings.TrimSpace(out), "\n", "; "))
				return err
			})
			t.OnlyServes(t.A, aWhile)
			t.armedWith(t.A)
			if t.lastLine(t.B, `"action":"clone"`) == "" && t.lastLine(t.B, `"action":"rewind"`) == "" {
				t.Failf("the log doesn't show that B was rebuilt")
			}
		}},
	{"70", "A and B power-cycled again and again",
		"back-off; a node outside the in-sync set is never promoted", "per record", func(t *Trial) {
			for i := range powerCycles {
				hosts := [][]string{{t.A, t.B}, {t.A}, {t.B}}[i%3]
				t.PowerOff(hosts...)
				t.Run(time.Duration(rand.N(1500)) * time.Millisecond)
				t.PowerOn(hosts...)
				t.Run(time.Duration(rand.N(3000)) * time.Millisecond)
			}
		}},
}

// downUntilAReturns cuts A's power while B may not take over.
func (t *Trial) downUntilAReturns() {
	t.PowerOff(t.A)
	t.Heal("cut", t.A+"-"+t.W) // if it was cut
	t.isDown(t.B)
	t.PowerOn(t.A)
	t.Serves(t.A)
}

// promotionIsCommitted cuts A's power, and returns when the record names B.
func (t *Trial) promotionIsCommitted() time.Time {
	epoch := t.Epoch(t.A)
	began := t.PowerOff(t.A)
	t.quickly("the promotion of B is committed", t.B, func(s *proto.StatusResponse) bool {
		return s.GetPrimary() == t.B && s.GetEpoch() == epoch+1
	})
	return began
}
