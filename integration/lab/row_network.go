package lab

import (
	"context"
	"fmt"
	"strings"
	"time"

	"kineshim/integration/harness/cluster"
	"kineshim/integration/lab/testnet"
	"kineshim/proto"
	"kineshim/status/checks"
)

// rebootTakes is how long a small switch is down.
const rebootTakes = 35 * time.Second

var networkRows = []Row{
	{"13", "node A loses power", "promote B", "B", func(t *Trial) {
		t.vipFollows(t.failsOver("power-cut", t.hold(aWhile, time.Second), failoverAtMost), t.B)
	}},
	{"14", "node A reboots cleanly", "switchover first, then stop", "B", func(t *Trial) {
		t.failsOver("stop", time.Second, stallAtMost)
		t.ends(t.A, serveWithin)
	}},
	{"15", "node B lost", "solo", soloA, func(t *Trial) { t.goesSolo("power-cut", t.B, t.standbyDown()) }},
	{"16", "link A-B cut, both still see W", "exactly one keeps serving; the current primary is preferred", soloA,
		func(t *Trial) {
			t.goesSolo("cut", t.A+"-"+t.B, severalLeases)
		}},
	{"17", "link A-W cut", "nothing changes", "A", func(t *Trial) { t.changesNothing(t.A + "-" + t.W) }},
	{"18", "link B-W cut", "nothing changes", "A", func(t *Trial) { t.changesNothing(t.B + "-" + t.W) }},
	{"19", "{A} cut off from {B,W}", "A stops answering within its lease, B promotes", "B", func(t *Trial) {
		t.failsOver("isolate", severalLeases, failoverAtMost)
		t.OnlyHasVIPs(t.B)
		t.Heal("isolate", t.A)
		t.OnlyServes(t.B, time.Second)
	}},
	{"20", "{B} cut off from {A,W}", "solo", soloA, func(t *Trial) { t.goesSolo("isolate", t.B, severalLeases) }},
	// Like a firewall on B that blocks a single port: B still replicates from A, but B's vote is
	// lost.
	{"20b", "B's port for Raft out of reach, the rest of B is not",
		"solo, and the status says where to look; A keeps serving when W is lost too", soloA, func(t *Trial) {
			began := t.blockRaftPort(t.B)
			t.Mode(t.A, "solo")
			t.unarmedFor(t.A, "Raft port: run shimctl doctor, and check its firewall")
			t.PauseAtMost(began, unnoticedAtMost)
			if s := t.state(t.B); !s.GetStreaming() {
				t.Failf("B is no longer streaming: %s", s.GetRole())
			}
			t.PowerOff(t.W)
			t.OnlyServes(t.A, severalLeases)
			t.Repair()
			t.armedWith(t.A)
		}},
	{"20c", "A's port for Raft and its link to W out of reach after a power cut; B returns first",
		"B can't return the leadership, and takes over; no write lost", "B", func(t *Trial) {
			t.Fault("kill-node", t.A, t.B)
			t.blockRaftPort(t.A)
			t.Fault("cut", t.A+">"+t.W)
			t.Heal("kill-node", t.B)
			t.isDown(t.B, "is waiting for "+t.A)
			t.Heal("kill-node", t.A)

			// A commit in flight may have reached only A. Then B must wait, and its remedy must work.
			behind := false
			t.untilTrue("B serves, or has less WAL", serveWithin, func() bool {
				a, b := t.state(t.A), t.state(t.B)
				behind = a.GetTimeline() == b.GetTimeline() && a.GetFlushLsn() > b.GetFlushLsn()
				return behind || b.GetGateOpen()
			})
			if behind {
				t.isDown(t.B, "less WAL", "open that port")
				t.Repair()
				t.armedWith(t.A)
				return
			}

			t.Serves(t.B)
			t.Repair()
			t.armedWith(t.B)
		}},
	{"20d", "A's port for Raft out of reach after a power cut; B returns first, with less WAL",
		"W passes the leadership on over A's link; no write lost", "A", func(t *Trial) {
			t.Fault("kill-node", t.B)
			_, err := t.Query(t.ctx, t.A, `SELECT pg_switch_wal()`) // it writes WAL without waiting for B
			t.Must(err)
			t.Fault("kill-node", t.A)

			t.blockRaftPort(t.A)
			t.Heal("kill-node", t.B)
			t.isDown(t.B, "is waiting for "+t.A)
			t.Heal("kill-node", t.A)

			t.Serves(t.A)
			t.Repair()
			t.armedWith(t.A)
		}},
	// It lasts until the record no longer counts on the witness, and a little longer.
	{"21", "{W} cut off from {A,B}", "full service", "A", func(t *Trial) {
		epoch, began := t.Epoch(t.A), t.Fault("isolate", t.W)
		t.Mode(t.A, "solo")
		t.OnlyServes(t.A, aWhile)
		t.Heal("isolate", t.W)
		t.armedWith(t.A)
		t.PauseAtMost(began, unnoticedAtMost)
		t.sameEpoch(epoch)
	}},
	{"22", "all three isolated", "no node serves; no promotion", "none", func(t *Trial) {
		t.Fault("isolate", t.A, t.B, t.W)
		t.allStop()
		t.noneServes(severalLeases)
	}},
	{"23", "one-way loss A->B, B->A", "A goes solo through W", soloA, func(t *Trial) {
		t.goesSolo("cut", t.A+">"+t.B, severalLeases)
		t.goesSolo("cut", t.B+">"+t.A, severalLeases)
	}},
	{"24", "one-way loss to or from W", "no election churn", "A", func(t *Trial) {
		for _, link := range []string{t.A + ">" + t.W, t.W + ">" + t.A, t.B + ">" + t.W, t.W + ">" + t.B} {
			t.changesNothing(link)
		}
	}},
	{"25", "A's NIC down", "as 19; local clients get errors, not stale data", "B", func(t *Trial) {
		t.vipFollows(t.failsOver("interface-down", severalLeases, failoverAtMost), t.B)
		t.OnlyHasVIPs(t.B)
		t.Heal("interface-down", t.A)
		t.OnlyServes(t.B, time.Second)
	}},
	{"26", "NIC flapping, 30 % packet loss", "no flapping of roles; rate of failovers is limited", "last", nil},
	{"27", "switch reboot: all links down 30-60 s", "block, no promotion, resume", "A", func(t *Trial) {
		epoch := t.Epoch(t.A)
		t.Fault("unplug", t.A, t.B, t.W)
		t.allStop()
		t.noneServes(rebootTakes)
		t.Repair()
		t.Serves(t.A)
		t.armedWith(t.A)
		t.sameEpoch(epoch)
	}},
	{"75", "packets above 1,400 bytes vanish between A and B", "solo, with the true reason", soloA, losesLargePackets},
}

// ends waits until a node's process has exited by itself.
func (t *Trial) ends(node string, within time.Duration) {
	t.untilTrue(node+" has exited", within, func() bool { return !t.Running(node) })
}

// losesLargePackets: heartbeats arrive and data doesn't, as in a tunnel with a misconfigured MTU.
func losesLargePackets(t *Trial) {
	const long = "meta length > 1400"
	t.Do("drop packets above 1,400 bytes between A and B", func() error {
		return t.Net.Cut(testnet.Cut{From: t.A, To: t.B, Only: long}, testnet.Cut{From: t.B, To: t.A, Only: long})
	})
	ctx, cancel := context.WithTimeout(t.ctx, serveWithin)
	defer cancel()
	if _, err := t.Clients[t.A].Put(ctx, "/large", strings.Repeat("large", 10_000)); err != nil {
		t.Failf("a large write: %v", err)
	}
	t.solo(t.A)
	const what = "the status names the MTU, and doesn't advise waiting"
	t.untilStatus(t.A, what, armWithin, func(s *proto.StatusResponse) string {
		if advice := strings.Join(checks.Report(s).Do(), "; "); strings.HasPrefix(advice, "wait") {
			return "its advice is: " + advice
		}
		return lacks(strings.Join(s.GetNotArmed(), "; "), []string{"MTU"})
	})
	t.Repair()
	t.armedWith(t.A)
}

// blockRaftPort drops what the other two members send to a node's Raft port, as its firewall would.
func (t *Trial) blockRaftPort(node string) time.Time {
	raft := fmt.Sprintf("tcp dport %d", t.Ports(node).Raft)
	return t.Do("block the Raft port of "+node, func() error {
		return t.Net.Cut(testnet.Cut{From: cluster.Other(node), To: node, Only: raft},
			testnet.Cut{From: t.W, To: node, Only: raft})
	})
}
