package e2e

import (
	"context"
	"io"
	"strings"
	"testing"
	"time"

	"kineshim/integration/harness/cluster"
	"kineshim/integration/lab"
	"kineshim/integration/lab/testnet"
	"kineshim/internal/record"
	"kineshim/proto"
	"kineshim/testkit/testenv"
)

// stallAtMost limits the pause of a switchover. The target is much lower; this holds on a busy
// machine too.
const stallAtMost = 5 * time.Second

// scenario injects a failure under load, as often as requested, and checks all guarantees after
// each.
func scenario(t *testing.T, fail func(t *testing.T, r *rig, l *load)) {
	for range rounds() {
		r := armed(t)
		l := r.startLoad(t)
		fail(t, r, l)
		l.finish(t)
		if t.Failed() {
			return
		}
	}
}

// must is for steps without which the test would mean nothing.
func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (r *rig) start(t *testing.T, nodes ...string) {
	t.Helper()
	for _, node := range nodes {
		must(t, r.Start(t.Context(), node))
	}
}

// waitPrimaryIs waits until the node serves, and clients of that node are served.
func (l *load) waitPrimaryIs(t *testing.T, node string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), failoverWithin)
	defer cancel()
	began := time.Now()
	must(t, l.r.WaitStatus(ctx, node, node+" serves", func(s *proto.StatusResponse) string {
		if !cluster.Self(s).GetGateOpen() {
			return "its gate is closed: " + cluster.Self(s).GetGateReason()
		}
		return ""
	}))
	l.waitWrite(t, node, failoverWithin)
	t.Logf("%s served after %s", node, time.Since(began).Round(time.Millisecond))
}

// waitMode waits until the node reports that the record has the mode.
func (r *rig) waitMode(t *testing.T, via, mode string, within time.Duration) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), within)
	defer cancel()
	must(t, r.WaitStatus(ctx, via, "the record says "+mode, func(s *proto.StatusResponse) string {
		if s.GetMode() != mode {
			return "mode " + s.GetMode()
		}
		return ""
	}))
}

// expectStall logs the longest stall of writes since an instant, and checks it against a limit.
func (l *load) expectStall(t *testing.T, what string, since time.Time, atMost time.Duration) {
	t.Helper()
	gap, late := l.PauseSince(since), l.stalls.Since(since)
	t.Logf("%s: longest time without an acknowledged write: %s; the machine stalled for %s",
		what, gap.Round(time.Millisecond), late.Round(time.Millisecond))
	if gap > atMost+late {
		t.Errorf("%s: no write was acknowledged for %s, the limit is %s", what, gap, atMost)
	}
}

// The lab's rows that only send signals run here, on loopback, unless the lab's own test runs them
// on hosts.
func TestQuickRows_OnLoopback(t *testing.T) {
	testenv.Cluster(t, "cluster-test")
	buildOnce(t.Context(), t)
	l := lab.Lab{Binaries: shared.binaries, Loopback: true, Engine: engine(), Hold: hold,
		Out: io.Discard, KeepDir: cluster.EvidenceDir()}
	t.Cleanup(func() { must(t, l.Close()) })
	for _, row := range lab.LoopbackRows(testnet.Supported() == nil) {
		t.Run("row"+row.Number, func(t *testing.T) {
			for i := 0; i < rounds() && !t.Failed(); i++ {
				result := l.Run(t.Context(), row)
				t.Log(result.Report)
				for _, failure := range result.Failures {
					t.Error(failure)
				}
			}
		})
	}
}

// Unlike in row 3, where only the postmaster is frozen, open sessions hang too.
func TestPrimary_PostgresFrozen(t *testing.T) {
	scenario(t, func(t *testing.T, r *rig, l *load) {
		p := r.primary(t)
		fault := time.Now()
		must(t, r.FreezePostgres(p))
		defer thaw(t, r, p)
		l.waitPrimaryIs(t, cluster.Other(p))
		l.expectStall(t, "frozen", fault, failoverWithin)
		l.run(hold(0, 5*time.Second) - time.Since(fault))
	})
}

// Without the witness there is no failover. The standby gives up on the primary for a while, and a
// write that it has forwarded must still get its response.
func TestForwardedWrite_SurvivesPrimaryStall(t *testing.T) {
	const stall = 2 * time.Second
	r := armed(t)
	p := r.primary(t)
	put := func() error {
		ctx, cancel := context.WithTimeout(t.Context(), failoverWithin)
		defer cancel()
		_, err := r.clients[cluster.Other(p)].Put(ctx, "stall", "v")
		return err
	}
	must(t, put()) // all connections are established
	before, err := r.Status(t.Context(), p)
	must(t, err)
	must(t, r.FreezeKineshim(cluster.Witness))
	must(t, r.FreezeKineshim(p))
	answer := make(chan error, 1)
	go func() { answer <- put() }()
	time.Sleep(stall)
	thaw(t, r, p)
	putErr := <-answer
	after, err := r.Status(t.Context(), p)
	thaw(t, r, cluster.Witness)
	must(t, putErr)
	must(t, err)
	if after.GetEpoch() != before.GetEpoch() {
		t.Errorf("the epoch went from %d to %d, so the stalled primary didn't send the response",
			before.GetEpoch(), after.GetEpoch())
	}
}

func thaw(t *testing.T, r *rig, node string) { must(t, r.ThawNode(node)) }

// The primary is told to stop when the standby's process has only just exited. It keeps serving, and
// hands over once the standby is back.
func TestStop_PrimaryWaitsForRestartingStandby(t *testing.T) {
	r := armed(t)
	primary := r.primary(t)
	standby, logged := cluster.Other(primary), r.logSize(t, primary)
	r.create(t, primary, "/stop/before")
	must(t, r.Stop(t.Context(), standby))
	stopped := make(chan error, 1)
	go func() { stopped <- r.Stop(t.Context(), primary) }()
	ctx, cancel := context.WithTimeout(t.Context(), failoverWithin)
	defer cancel()
	must(t, r.WaitStatus(ctx, primary, "it waits for the standby", func(s *proto.StatusResponse) string {
		if !strings.HasPrefix(s.GetBusy(), "stopping as soon as") || !s.GetServing() {
			return s.String()
		}
		return ""
	}))
	r.start(t, standby)
	must(t, <-stopped)
	if log := r.logSince(t, primary, logged); strings.Contains(log, "without a switchover") {
		t.Fatalf("%s didn't hand over:\n%s", primary, log)
	}
	if !r.has(t, standby, "/stop/before") {
		t.Error("a write was lost")
	}
	r.start(t, primary)
	out, err := r.shimctl(t.Context(), "wait", "--timeout", armWithin.String()).CombinedOutput()
	if err != nil {
		t.Fatalf("shimctl wait: %v\n%s", err, out)
	}
	s, err := r.Status(t.Context(), standby)
	must(t, err)
	if !s.GetArmed() || s.GetPrimary() != standby || s.GetLevel() != record.NewestLevel {
		t.Errorf("after shimctl wait: %v", s)
	}
}

func TestSwitchover_CostsOnlyAPause(t *testing.T) {
	scenario(t, func(t *testing.T, r *rig, l *load) {
		p := r.primary(t)
		ctx, cancel := context.WithTimeout(t.Context(), failoverWithin)
		defer cancel()
		fault := time.Now()
		must(t, r.Switchover(ctx, cluster.Other(p)))
		l.waitPrimaryIs(t, cluster.Other(p))
		l.run(time.Second)
		l.expectStall(t, "switchover", fault, stallAtMost)
	})
}
