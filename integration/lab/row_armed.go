package lab

import (
	"context"
	"fmt"
	"strings"
	"syscall"
	"time"

	takeover "kineshim/failover/report"
	"kineshim/integration/harness/cluster"
	"kineshim/integration/lab/testnet"
	"kineshim/internal/health"
)

const (
	// noticedWithin is how soon a fault that would prevent a failover must show in the status.
	noticedWithin = 15 * time.Second
	// stalledAtMost is for stalled writes: 5 s without progress, then as for a failed probe.
	stalledAtMost = 20 * time.Second
)

// armedRows are faults that the primary doesn't notice by itself, or that leave it running but
// useless.
var armedRows = []Row{
	{"87", "B can't reach W; then A's PostgreSQL dies",
		"not armed, with the cause; B still takes over, with A's vote", "B", func(t *Trial) {
			t.disarmedSince(t.Fault("cut", t.B+"-"+t.W), cluster.TakeoverLacks(t.B, takeover.NeedWitnessLink))
			t.Fault("kill-postmaster", t.A)
			t.Serves(t.B)
		}},
	{"88", "W's disk turns read-only in an idle cluster; then B is lost",
		"not armed, with the cause; A goes solo in time", "A", func(t *Trial) {
			t.disarmedSince(t.Fault("disk-read-only", t.W), cluster.Failing(health.FailoverNotArmed, ""))
			t.unarmedFor(t.A, "not writable")
			t.solo(t.A)
			t.servesWithout(t.B, t.A)
		}},
	{"89", "the clients' network loses its link at B, at A, then at both",
		"not armed; a switchover; no further one", "B", clientLinksFail},
	{"90", "the engine's own PostgreSQL session hangs; later it waits for a lock while B is down",
		"reported; B takes over; then PostgreSQL is restarted", "B", writerStalls},
	{"91", "A-B cut, A solo; then A restarts while B leads", "B lets A lead, through W", "A", func(t *Trial) {
		t.Fault("cut", t.A+"-"+t.B)
		t.solo(t.A)
		t.PowerOff(t.A)
		t.untilTrue("B leads", serveWithin, func() bool { return t.state(t.B).GetLeader() })
		t.PowerOn(t.A)
		t.Serves(t.A)
		t.refused(t.B, "promote "+t.B, "promote", t.B, "--force")
		t.OnlyServes(t.A, severalLeases)
	}},
}

// disarmedSince checks that both data nodes report "not armed" soon after a fault, and its cause.
func (t *Trial) disarmedSince(began time.Time, cause cluster.Check) {
	for _, node := range []string{t.A, t.B} {
		t.untilTrue(node+" says that failover isn't armed", armWithin, func() bool { return !t.status(node).GetArmed() })
		t.untilStatus(node, node+" reports the cause", armWithin, cause)
	}
	if took := time.Since(began); took > noticedWithin+t.stalls.Since(began) {
		t.Failf("the status showed the fault after %s", took)
	}
}

// clientNetwork gives each data node an interface with an additional virtual address. Its other
// end, clientCable, drops the carrier when it is down.
const clientNetwork, clientCable = "clients0", "cable0"

func withClientNetwork(ctx context.Context, dir string, o *cluster.Options) error {
	hosts := o.Place.(*testnet.Network)
	for i, node := range cluster.DataNodes {
		for _, args := range []string{
			"link add " + clientNetwork + " type veth peer name " + clientCable,
			fmt.Sprintf("address add 192.0.2.%d/24 dev %s", i+1, clientNetwork),
			"link set " + clientNetwork + " up", "link set " + clientCable + " up",
		} {
			if _, err := hosts.Run(node, "", "ip", strings.Fields(args)...); err != nil {
				return err
			}
		}
		// The cable's end is on the same host, and must not answer for its addresses.
		if _, err := hosts.Run(node, "", "ip", "link", "set", clientCable, "arp", "off"); err != nil {
			return err
		}
	}
	more := fmt.Sprintf("}, {address: 192.0.2.50, interface: %s}]", clientNetwork)
	return Settings(strings.Replace(vipSettings, "}]", more, 1))(ctx, dir, o)
}

func clientLinksFail(t *Trial) {
	cable := func(node, state string) time.Time {
		return t.Do("the clients' link of "+node+" is "+state, func() error {
			_, err := t.Net.Run(node, "", "ip", "link", "set", clientCable, state)
			return err
		})
	}
	t.disarmedSince(cable(t.B, "down"), cluster.TakeoverLacks(t.B, takeover.NeedVIP))
	cable(t.B, "up")
	t.Armed()
	began := cable(t.A, "down")
	t.Serves(t.B)
	t.PauseAtMost(began, stallAtMost)
	t.Mode(t.B, "paired")
	cable(t.B, "down")
	t.OnlyServes(t.B, 2*severalLeases)
	cable(t.B, "up")
	cable(t.A, "up")
}

func writerStalls(t *Trial) {
	const writer = "SELECT pid FROM pg_locks WHERE locktype = 'advisory' AND granted AND objsubid = 1"
	began := t.Do("the engine's session on A is frozen", func() error {
		return syscall.Kill(int(t.number(t.A, writer)), syscall.SIGSTOP)
	})
	t.Serves(t.B)
	t.PauseAtMost(began, stalledAtMost)
	t.Armed()

	t.PowerOff(t.A)
	t.solo(t.B)
	t.Logf("DO a session on B locks the table indefinitely")
	const lock = "BEGIN; LOCK kine IN SHARE MODE; SELECT pg_sleep(600)"
	t.asked.Go(func() { _, _ = t.SQL(t.B, lock) }) // fails with the restart
	t.untilStatus(t.B, "B reports stalled writes", armWithin, cluster.Failing(health.WritesStalled, ""))
	t.Run(aWhile)
	t.Serves(t.B)
}
