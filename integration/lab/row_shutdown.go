package lab

import (
	"cmp"
	"strings"
	"time"

	"kineshim/integration/harness/cluster"
	"kineshim/proto"
)

const (
	// bothStopped and mustReturn are from the output of shimctl shutdown.
	bothStopped = "Both data nodes have stopped"
	mustReturn  = " must return: "
	// shutdownBegins and pairsForShutdown are from the primary's log.
	shutdownBegins   = "shutting the cluster down"
	pairsForShutdown = "for a shutdown without the witness"
)

// shutdownRows are about shimctl shutdown, with a UPS that doesn't power W.
var shutdownRows = []Row{
	{"97a", "W loses power; shimctl shutdown on A; only B and W return", "B waits for A, and then serves", "B",
		func(t *Trial) {
			t.losesWitness()
			t.shutDown(t.A, "")
			t.resumesWithWitness(t.B)
		}},
	{"97b", "W loses power; shimctl shutdown on B; only A and W return", "A waits for B, and then serves", "A",
		func(t *Trial) {
			t.losesWitness()
			t.shutDown(t.B, "")
			t.resumesWithWitness(t.A)
		}},
	{"97c", "W loses power just before a shutdown; A goes solo during its checkpoint; only B and W return",
		"A pairs again; B serves", "B", goesSoloDuringCheckpoint},
	{"97d", "W loses power, and B falls behind; shimctl shutdown", "no pairing; it says that A must return", "A",
		shutsDownWithStandbyBehind},
	{"97e", "W loses power; shimctl shutdown, but the servers stay on; later B loses power",
		"they start again, and the record says solo", soloA, startsAgainWithoutWitness},
	{"97f", "W loses power; shimctl shutdown; A, and next time B, loses power during A's checkpoint",
		"the other one says that A must return", "A", func(t *Trial) {
			t.eachFailsInShutdown(t.A, t.A, func() bool { return true })
		}},
	{"97g", "as 97f, but while A's PostgreSQL stops; only B and W return", "B serves", "B", func(t *Trial) {
		t.eachFailsInShutdown(t.A, "", func() bool { return t.status(t.B).GetMode() == proto.ModePaired })
	}},
	{"97h", "as 97f, but while B's PostgreSQL stops; only B and W return", "B serves", "B", func(t *Trial) {
		t.eachFailsInShutdown(t.B, "", func() bool { return len(t.PostgresPIDs(t.A)) == 0 })
	}},
}

// losesWitness leaves A solo in both servers' records, with commits that still wait for B.
func (t *Trial) losesWitness() {
	t.PowerOff(t.W)
	t.solo(t.A)
	t.Mode(t.B, proto.ModeSolo)
	t.untilTrue("commits wait for B", serveWithin, func() bool { return t.status(t.A).GetSynchronous() })
}

// beginShutdown starts shimctl shutdown on the node. The result waits for it, and returns its output.
func (t *Trial) beginShutdown(node string, flags ...string) (output func() string) {
	t.Lives.End(t.A)
	t.Lives.End(t.B)
	t.Logf("on %s: shimctl shutdown %s", node, strings.Join(flags, " "))

	var out string
	done := make(chan error, 1)
	go func() {
		var err error
		args := append([]string{"--socket", t.SocketPath(node), "shutdown"}, flags...)
		out, err = t.Net.Run(node, "", t.options.Binaries.Shimctl, args...)
		done <- err
	}()

	return func() string {
		err := <-done
		t.Logf("  shimctl: %s", strings.Join(strings.Fields(out), " "))
		t.Must(err)
		return out
	}
}

// shutDown runs a shutdown that must name this server, or "" for neither, and cuts the power of both.
func (t *Trial) shutDown(node, named string) {
	out := t.beginShutdown(node)()
	if !strings.Contains(out, bothStopped) {
		t.Failf("shimctl doesn't confirm that both have stopped")
	}
	t.namesServer(out, named)
	t.PowerOff(t.A, t.B)
}

func (t *Trial) namesServer(output, want string) {
	for _, node := range cluster.DataNodes {
		if named := strings.Contains(output, node+mustReturn); named != (node == want) {
			t.Failf("shimctl says that %s must return: %v, want %v", node, named, !named)
		}
	}
}

func (t *Trial) resumesWithWitness(node string) {
	t.PowerOn(t.W, node)
	t.Serves(node)
}

func goesSoloDuringCheckpoint(t *Trial) {
	before := t.lastLine(t.A, pairsForShutdown)
	t.PowerOff(t.W)
	t.Run(2 * time.Second)
	t.Fault("freeze-checkpointer", t.A)
	if mode := t.status(t.A).GetMode(); mode != proto.ModePaired {
		t.Fatalf("the record says %s before the shutdown, want paired", mode)
	}

	t.shutDown(t.A, "")
	t.resumesWithWitness(t.B)

	t.PowerOn(t.A) // its log is unreadable without power
	if t.lastLine(t.A, pairsForShutdown) == before {
		t.Failf("A has not gone solo and paired again")
	}
}

func shutsDownWithStandbyBehind(t *Trial) {
	t.losesWitness()
	t.Fault("freeze-walreceiver", t.B)
	t.untilTrue("commits don't wait for B", serveWithin, func() bool { return !t.status(t.A).GetSynchronous() })
	t.Writes(t.A)

	t.shutDown(t.A, t.A)
	t.resumesWithWitness(t.A)
}

func startsAgainWithoutWitness(t *Trial) {
	t.losesWitness()
	t.namesServer(t.beginShutdown(t.A, "--for", "5s")(), "")
	t.Lives.Begin(t.A)
	t.Lives.Begin(t.B)

	t.solo(t.A)
	t.PowerOff(t.B)
	t.OnlyServes(t.A, severalLeases)
}

// eachFailsInShutdown runs two shutdowns, and cuts one server's power in each once a step is reached.
// A frozen checkpointer on the slow node prolongs that step. Then the server that must be named
// returns with the witness, or B if that is "".
func (t *Trial) eachFailsInShutdown(slow, named string, reached func() bool) {
	for _, victim := range []string{t.A, t.B} {
		t.Repair()
		t.Armed()
		t.switchTo(t.A)
		t.losesWitness()

		survivor, before := cluster.Other(victim), t.lastLine(t.A, shutdownBegins)
		t.Fault("freeze-checkpointer", slow)
		output := t.beginShutdown(survivor)
		t.untilTrue("the step is reached", serveWithin, func() bool {
			return t.lastLine(t.A, shutdownBegins) != before && reached()
		})
		if len(t.PostgresPIDs(slow)) == 0 {
			t.Fatalf("PostgreSQL on %s has already stopped", slow)
		}

		t.PowerOff(victim)
		t.namesServer(output(), named)
		t.PowerOff(survivor)
		t.resumesWithWitness(cmp.Or(named, t.B))
	}
}
