package lab

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	takeover "kineshim/failover/report"
	"kineshim/integration/harness/cluster"
	"kineshim/integration/lab/testnet"
	"kineshim/internal/health/healthcode"
)

const (
	gateway         = "10.77.0.254"
	uplinkRoundTrip = 40 * time.Millisecond
	// directProbeWithin covers the minute between two probes on new connections, and their retries.
	directProbeWithin = 75 * time.Second
	// relinkWithin is how soon the servers must replace links that have died without a reset.
	relinkWithin = 15 * time.Second
)

// remoteRows have W outside the site, whose router masquerades and admits nothing.
var remoteRows = []Row{
	{"94a", "remote W; A loses power; later B's kineshim is killed", "B takes over, and then A", "A",
		remote(func(t *Trial) {
			t.losesPrimary()
			t.PowerOn(t.A)
			t.armedWith(t.B)
			t.whoServes()
			t.failsOver("kill", time.Second, failoverAtMost)
		})},
	{"94b", "remote W alone has A's newest entries; A loses power", "W leads over B's link, and hands over", "B",
		remote(onlyWitnessIsCurrent)},
	{"94c", "remote W; the uplink is lost", "full service, not armed; armed when it returns", "A", remote(losesUplink)},
	{"94d", "remote W; the router forgets its mappings; then A loses power", "new links; B takes over", "B",
		remote(func(t *Trial) {
			t.relinksAfter("the router forgets its mappings", t.Net.Uplink.FlushMappings)
			t.losesPrimary()
		})},
	{"94e", "remote W; the site gets a new public address; then as 94b", "new links; B takes over", "B",
		remote(func(t *Trial) {
			t.relinksAfter("the router gets a new public address", t.Net.Uplink.ChangeAddress)
			onlyWitnessIsCurrent(t)
		})},
	{"94f", "remote W; the CA is renewed; then as 94b", "W gets its certificate; B takes over", "B",
		remote(renewsRemoteWitness)},
	{"94g", "remote W is replaced, first running and then wiped; then as 94b", "it stays remote; B takes over", "B",
		remote(replacesRemoteWitness)},
	{"94h", "remote W; a copy of B calls from the same public address; then as 94b",
		"W refuses the copy; the original takes over", "B", remote(copyCallsRemoteWitness)},
	{"94i", "remote W; the router keeps its connections, but blocks new ones", "not armed within 75 s", "A",
		remote(blocksNewConnections)},
	{"94j", "remote W; the router forgets its mappings as A loses power", "B takes over on new connections", "B",
		remote(func(t *Trial) {
			t.routerDrops(t.Net.Uplink.Unmapped, func() {
				t.Do("the router forgets its mappings", t.Net.Uplink.FlushMappings)
				t.failsOver("power-cut", time.Second, relinkWithin)
			})
		})},
}

func withRemoteWitness(_ context.Context, _ string, o *cluster.Options) error {
	hosts := o.Place.(*testnet.Network)
	o.RemoteWitness = true
	return hosts.MoveOffSite(cluster.Witness, gateway, uplinkRoundTrip, cluster.A, cluster.B, foreign)
}

// remote adds a check to a row: W has dialed nothing, from its enrollment until the recovery.
func remote(row func(*Trial)) func(*Trial) {
	return func(t *Trial) {
		row(t)
		t.Repair()
		t.Armed()

		if dials := t.count(t.Net.Uplink.Dials); dials > 0 {
			t.Failf("W has sent %d packets to open a connection, want none", dials)
		}
	}
}

func (t *Trial) count(counter func() (int, error)) int {
	n, err := counter()
	t.Must(err)
	return n
}

// routerDrops runs a part of a row, and checks by one of the router's counters that its fault took effect.
func (t *Trial) routerDrops(counter func() (int, error), part func()) {
	before := t.count(counter)
	part()

	dropped := t.count(counter) - before
	t.Logf("the router has dropped %d packets", dropped)
	if dropped == 0 {
		t.Failf("the fault had no effect")
	}
}

func (t *Trial) losesPrimary() { t.failsOver("power-cut", time.Second, failoverAtMost) }

// onlyWitnessIsCurrent is the failover in which W must call B: only W can win the election.
func onlyWitnessIsCurrent(t *Trial) {
	const handover = "handing leadership over"
	before := t.lastLine(t.W, handover)

	t.Do("A commits two entries that don't reach B", func() error {
		raft := fmt.Sprintf("tcp dport %d", t.Ports(t.B).Raft)
		return t.Net.Cut(testnet.Cut{From: t.A, To: t.B, Only: raft})
	})
	t.Must(t.setPaused(t.A, true))
	t.Must(t.setPaused(t.A, false))
	if a, b := t.state(t.A).GetCommitIndex(), t.state(t.B).GetCommitIndex(); b >= a {
		t.Fatalf("B has committed entry %d, and A %d: B isn't behind", b, a)
	}

	t.losesPrimary()
	if t.lastLine(t.W, handover) == before {
		t.Failf("B serves, but W has not handed the leadership over")
	}
}

func losesUplink(t *Trial) {
	epoch, began := t.Epoch(t.A), time.Now()
	t.routerDrops(t.Net.Uplink.Blocked, func() {
		lost := t.Do("the uplink is lost", t.Net.Uplink.BlockAll)
		t.disarmedSince(lost, cluster.Failing(healthcode.MemberUnreachable, t.W))
		t.solo(t.A)
		t.OnlyServes(t.A, severalLeases)
	})

	t.Do("the uplink returns", t.Net.Uplink.Unblock)
	t.armedWith(t.A)
	t.PauseAtMost(began, unnoticedAtMost)
	t.sameEpoch(epoch)
}

// relinksAfter kills all connections to W without a reset. Clients must not notice.
func (t *Trial) relinksAfter(what string, fault func() error) {
	epoch, began := t.Epoch(t.A), time.Now()
	t.routerDrops(t.Net.Uplink.Unmapped, func() {
		t.Do(what, fault)
		t.OnlyServes(t.A, relinkWithin) // until then, "armed" may rest on earlier probes
	})

	t.untilTrue("failover is armed", aWhile+t.stalls.Since(began), func() bool { return t.status(t.A).GetArmed() })
	t.PauseAtMost(began, unnoticedAtMost)
	t.sameEpoch(epoch)
}

func renewsRemoteWitness(t *Trial) {
	authorityIn := func(dir string) string {
		b, err := os.ReadFile(filepath.Join(dir, "tls", "ca.crt"))
		t.Must(err)
		return string(b)
	}
	raftDir, err := t.RaftDir(t.W)
	t.Must(err)
	witnessDir := filepath.Dir(raftDir)
	old := authorityIn(witnessDir)

	t.Must(t.shimctl(t.A, "", []string{"certificates", "renew"}, "has a new certificate authority"))
	t.untilTrue("the renewal is complete", serveWithin, func() bool { return !t.renewing(t.A) && !t.renewing(t.B) })
	if now := authorityIn(witnessDir); now == old || now != authorityIn(t.DataDir(t.A)) {
		t.Fatalf("W doesn't have the new CA")
	}

	t.Run(aWhile)
	t.armedWith(t.A)
	onlyWitnessIsCurrent(t)
}

func replacesRemoteWitness(t *Trial) {
	running := func() {
		t.Do("an operator replaces W, on B", func() error { return t.EnrollRemoteWitness(t.ctx, t.B) })
	}
	wiped := func() {
		t.Must(t.KillNode(t.W))
		t.Do("W's disk is wiped", func() error { return cluster.Empty(t.DataDir(t.W)) })
		t.Replace(t.W) // without --remote
	}

	for _, replace := range []func(){running, wiped} {
		old := t.raftLog(t.W) // its path has the server ID
		replace()
		t.armedWith(t.A)
		if t.raftLog(t.W) == old {
			t.Fatalf("W still has the log %s", old)
		}
	}
	onlyWitnessIsCurrent(t)
}

func copyCallsRemoteWitness(t *Trial) {
	t.Must(t.Net.Cut(testnet.Around(foreign, t.A, t.B)...)) // so that only W can detect the copy
	t.Do("an image of B is taken", func() error { return t.saveVoter(t.B) })
	t.startCopy(t.B)
	t.logs(t.W, `"breach":"duplicated"`)
	t.logs(foreign, "this voter is void")

	t.OnlyServes(t.A, severalLeases)
	t.Armed()
	onlyWitnessIsCurrent(t)
}

// blocksNewConnections leaves the links intact, but B's request for a vote couldn't connect.
func blocksNewConnections(t *Trial) {
	epoch, began := t.Epoch(t.A), time.Now()
	t.routerDrops(t.Net.Uplink.Blocked, func() {
		t.Do("the router blocks new connections", t.Net.Uplink.BlockNew)
		t.untilTrue("failover isn't armed", 2*directProbeWithin, func() bool { return !t.status(t.A).GetArmed() })
	})
	if took := time.Since(began); took > directProbeWithin+t.stalls.Since(began) {
		t.Failf("the status showed the fault after %s", took)
	}
	t.untilStatus(t.B, "B reports the cause", directProbeWithin, cluster.TakeoverLacks(t.B, takeover.NeedWitnessLink))

	// Probes that succeed on the links must not clear the problem.
	for end := time.Now().Add(2 * severalLeases); time.Now().Before(end); t.Run(sampleEvery) {
		if t.status(t.A).GetArmed() {
			t.Fatalf("failover is armed again, although the fault lasts")
		}
	}

	t.Do("the router admits new connections", t.Net.Uplink.Unblock)
	t.armedWith(t.A)
	t.PauseAtMost(began, unnoticedAtMost)
	t.sameEpoch(epoch)
}
