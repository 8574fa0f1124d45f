package lab

import (
	"errors"
	"syscall"
	"time"

	"kineshim/integration/harness/cluster"
)

var processRows = []Row{
	{"1", "PostgreSQL on A crashes", "restart within 2 s or promote B; no read of rows that B lacks", aOrB,
		func(t *Trial) {
			t.crashes(t.Fault("kill-postmaster", t.A))
		}},
	{"2", "one backend on A crashes", "PostgreSQL stops instead of recovering by itself; promote B", "B",
		func(t *Trial) {
			began := t.Fault("kill-backend", t.A)
			t.Serves(t.B)
			t.PauseAtMost(began, failoverAtMost)
		}},
	{"3", "A's postmaster frozen (SIGSTOP)", "found by a real write probe, not by a port check; fail over", "B",
		func(t *Trial) {
			t.failsOver("freeze-postmaster", aWhile, probedAtMost)
		}},
	{"4", "A's walsender hangs", "commits wait; A goes solo through Raft", soloA, func(t *Trial) {
		t.goesSolo("freeze-walsender", t.A, aWhile)
	}},
	// PostgreSQL applies a change of its synchronous standbys only when the checkpointer processes
	// it. Whatever the record says meanwhile, a failover must lose nothing.
	{"5", "A's checkpointer frozen while B joins", "B is not recorded in-sync until gating is proven", "A",
		func(t *Trial) {
			t.Fault("kill-node", t.B)
			t.Mode(t.A, "solo")
			t.Fault("freeze-checkpointer", t.A)
			t.Heal("kill-node", t.B)
			for end := time.Now().Add(2 * severalLeases); time.Now().Before(end); t.Run(sampleEvery) {
				if s, err := t.Status(t.ctx, t.A); err == nil && s.GetMode() == "paired" {
					t.Logf("B is recorded in sync: then a failover must lose nothing")
					t.PowerOff(t.A)
					t.Serves(t.B)
					return
				}
			}
			t.Logf("B is not recorded in sync while the checkpointer is frozen")
			t.OnlyServes(t.A, time.Second)
			t.Heal("freeze-checkpointer", t.A)
			t.Armed()
		}},
	{"6", "kineshim on A crashes", "PostgreSQL on A dies with it; B takes over", "B", func(t *Trial) {
		t.failsOver("kill", time.Second, failoverAtMost)
		t.untilTrue("PostgreSQL on A dies with kineshim", serveWithin, func() bool {
			return len(t.PostgresPIDs(t.A)) == 0
		})
	}},
	// Only the kernel can remove the virtual address from the frozen host. The row also freezes the
	// whole node, with PostgreSQL.
	{"7", "kineshim on A frozen (SIGSTOP), later resumed",
		"B promotes; VIP leaves A by itself; A answers nothing stale on resume", "B", func(t *Trial) {
			for _, kind := range []string{"freeze", "freeze-node"} {
				old := t.AnyServes()
				next := cluster.Other(old)
				t.OnlyHasVIPs(old)
				began := t.Fault(kind, old)
				t.Serves(next)
				t.vipFollows(began, next)
				t.vipLeft(old, began)
				t.Run(t.hold(severalLeases, 5*time.Second) - time.Since(began))
				t.PauseAtMost(began, failoverAtMost)
				t.Heal(kind, old)
				t.OnlyServes(next, t.hold(aWhile, 0))
				t.OnlyHasVIPs(next)
				t.Armed()
			}
		}},
	// PostgreSQL on B is restarted at once, so the record may stay paired.
	{"8", "PostgreSQL on B crashes", "commits wait, then A goes solo", soloA, func(t *Trial) {
		began := t.Fault("kill-postmaster", t.B)
		t.OnlyServes(t.A, t.hold(aWhile, 3*time.Second))
		t.PauseAtMost(began, stallAtMost)
	}},
	{"9", "PostgreSQL or walreceiver on B frozen", "as 8, by our timeout, not by PostgreSQL's 60 s", soloA,
		func(t *Trial) {
			if lasts := t.hold(aWhile, 0); lasts > 0 { // a brief run only freezes all of PostgreSQL
				t.goesSolo("freeze-walreceiver", t.B, lasts)
			}
			t.goesSolo("freeze-postgres", t.B, t.standbyDown())
		}},
	{"10", "kineshim on B crashes or is frozen", "as 8; B rejoins by itself", soloA, func(t *Trial) {
		t.goesSolo("freeze", t.B, t.standbyDown())
		t.goesSolo("freeze-node", t.B, t.standbyDown())
		t.goesSolo("kill", t.B, t.standbyDown())
	}},
	{"11", "W crashes or is frozen", "full service; status warns", "A", func(t *Trial) {
		epoch := t.Epoch(t.A)
		for _, kind := range []string{"kill", "freeze-node"} {
			began := t.Fault(kind, t.W)
			t.Run(3 * time.Second)
			t.warnsOf(t.W)
			t.OnlyServes(t.A, t.hold(aWhile, time.Second))
			t.Heal(kind, t.W)
			t.OnlyServes(t.A, 2*time.Second)
			t.witnessUnnoticed(began)
		}
		t.sameEpoch(epoch)
	}},
	{"12", "OOM killer kills PostgreSQL", "as 1", aOrB, func(t *Trial) {
		t.crashes(t.Do("kill -9 all of A's PostgreSQL, as the OOM killer does", func() error {
			for _, pid := range t.PostgresPIDs(t.A) {
				if err := syscall.Kill(pid, syscall.SIGKILL); err != nil && !errors.Is(err, syscall.ESRCH) {
					return err
				}
			}
			return nil
		}))
	}},
}

// crashes waits until either node serves, after a crash of A's PostgreSQL.
func (t *Trial) crashes(began time.Time) {
	t.AnyServes()
	t.Run(t.hold(aWhile, time.Second))
	t.PauseAtMost(began, failoverAtMost)
}

// warnsOf checks that the primary's status reports the node as unreachable.
func (t *Trial) warnsOf(node string) {
	for _, n := range t.status(t.A).GetNodes() {
		if n.GetName() == node && !n.GetReachable() && n.GetHealth() != "ok" {
			t.Logf("status of A says of %s: %s", node, n.GetHealth())
			return
		}
	}
	t.Failf("the status of A does not say that %s is lost", node)
}
