package failover

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kineshim/failover/datanode/nodetest"
	"kineshim/failover/decide"
	"kineshim/failover/gate"
	"kineshim/failover/report"
	"kineshim/failover/state"
	"kineshim/internal/record"
	"kineshim/internal/record/recordtest"
	pb "kineshim/proto"
	"kineshim/testkit/pgtest/pgbin"
)

// newAgent returns the agent of data node a or b. Its lanes are occupied, so it starts no actions.
func newAgent(self string, rec *record.Record) (*Agent, nodetest.Node) {
	a := New(nodetest.Config(self, rec))
	f := nodetest.Wrap(a.Node)
	for i := range f.S.Lanes {
		f.S.Lanes[i].Running = decide.Propose // which nothing preempts
	}
	return a, f
}

// Leadership alone is no confirmation: before the barrier, the record here may be out of date.
func TestAgent_ConfirmsRecordOnlyAfterBarrier(t *testing.T) {
	a, f := newAgent("b", &record.Record{})
	for _, c := range []struct {
		status state.RaftStatus
		want   bool
	}{
		{state.RaftStatus{}, false},
		{state.RaftStatus{Barrier: true, Term: 1}, false},
		{state.RaftStatus{Leader: true, Term: 2}, false},
		{state.RaftStatus{Leader: true, Barrier: true, Term: 2}, true},
		{state.RaftStatus{Term: 3}, true}, // for as long as the process runs
	} {
		f.Store.Raft = c.status
		a.step(t.Context())
		if f.Gate.Confirmed.Load() != c.want {
			t.Errorf("after %+v: confirmed %v", c.status, !c.want)
		}
		if f.Gate.Admits() {
			t.Error("the gate of a node without a cluster is open")
		}
	}
}

func TestAgent_PublishesMetrics(t *testing.T) {
	a, f := newAgent("a", recordtest.Paired())
	f.Serving(1)
	if a.Metrics() != nil {
		t.Fatal("metrics before the first decision")
	}
	before := time.Now()
	a.step(t.Context())
	v := a.Metrics()
	switch {
	case v == nil || v.At.Before(before):
		t.Fatalf("%+v", v)
	case v.Status.Epoch != 1 || v.Status.Primary != "a" || v.State().GetRole() != string(decide.Primary):
		t.Errorf("%v", v.Status)
	case v.PeerHeard != decide.Never || v.WitnessHeard != decide.Never || v.LagKnown:
		t.Errorf("no message arrived: %+v", v)
	case len(v.Failovers) != len(f.S.Failovers.ByCause()) || len(v.Failovers) == 0:
		t.Errorf("%v", v.Failovers)
	}
}

func TestAgent_LogsPeerSilenceOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, f := newAgent("a", recordtest.Paired())
		log := f.CaptureLog()
		for _, d := range []time.Duration{0, time.Minute, time.Hour} {
			time.Sleep(d)
			a.step(t.Context())
		}
		if strings.Count(log.String(), "the other node is silent") != 1 || !strings.Contains(log.String(), "for=1m0s") {
			t.Errorf("%s", log)
		}
		f.Receive(nodetest.Healthy("b"), time.Now())
		a.step(t.Context())
		a.step(t.Context())
		if strings.Count(log.String(), "answers again") != 1 {
			t.Errorf("%s", log)
		}
	})
}

func TestAgent_LogsExpiredLeaseOnce(t *testing.T) {
	a, f := newAgent("a", recordtest.Paired())
	log := f.CaptureLog()
	f.Gate.Begin(gate.Token{Epoch: 1, Generation: 1}, &nodetest.Sentinel{})
	f.Gate.Open()
	in := f.View().In
	for _, lease := range []time.Duration{time.Second, 0, 0, time.Second, time.Second} {
		f.Store.SetLease(lease)
		a.logLease(&in)
	}
	if strings.Count(log.String(), "lease expired") != 1 || strings.Count(log.String(), "lease renewed") != 1 {
		t.Errorf("%s", log)
	}
}

func TestNextDecision_WakesWhenSilenceExceedsTimeout(t *testing.T) {
	in := decide.Input{Timing: decide.Timing{Silence: 500 * time.Millisecond}}
	for age, want := range map[time.Duration]time.Duration{
		0:                      tick,
		440 * time.Millisecond: tick,
		470 * time.Millisecond: 31 * time.Millisecond,
		500 * time.Millisecond: time.Millisecond, // still shorter than the allowed silence
		501 * time.Millisecond: tick,
		decide.Never:           tick,
	} {
		if in.Peer.Age = age; nextDecision(&in, false) != want {
			t.Errorf("silent for %v: decides again after %v, want %v", age, nextDecision(&in, false), want)
		}
	}
	synctest.Test(t, func(t *testing.T) { // the clock starts on a tick
		for age, want := range map[time.Duration]time.Duration{0: tickCalm, 420 * time.Millisecond: 81 * time.Millisecond} {
			if in.Peer.Age = age; nextDecision(&in, true) != want {
				t.Errorf("silent for %v while all was calm: decides again after %v, want %v", age, nextDecision(&in, true), want)
			}
		}
	})
}

// During a switchover, responses to earlier requests still leave through the addresses. A gate that
// is closed for any other reason sends none.
func TestAgent_HoldsVIPsWhileDraining(t *testing.T) {
	a, f := newAgent("a", recordtest.Paired())
	f.Serving(1).Store.SetLease(time.Second)
	f.Gate.Begin(gate.Token{Epoch: 1, Generation: 3}, &nodetest.Sentinel{})
	f.Gate.Open()
	a.VIPPermit.Allow(true)
	f.S.Primary.Session.EpochCommitted, f.S.Primary.Session.Engine = true, true
	f.S.Requests.BeginSwitchover("b", "a test", time.Now())
	a.step(t.Context())
	if f.Gate.IsOpen() {
		t.Fatal("the gate is open")
	}
	if _, yes := a.VIPPermit.Holds(); !yes {
		t.Error("released while responses are pending")
	}
	f.S.Primary.Session.Engine = false // drained
	a.step(t.Context())
	if _, yes := a.VIPPermit.Holds(); yes {
		t.Error("held although no response is pending")
	}
}

func TestAgent_PeerReachable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, f := newAgent("a", recordtest.Paired())
		if a.PeerReachable() {
			t.Error("reachable: a node that never answered")
		}
		f.Receive(&pb.NodeState{Node: "b"}, time.Time{})
		if !a.PeerReachable() {
			t.Error("unreachable: a node that has just answered")
		}
		time.Sleep(f.Timing.Silence + time.Millisecond)
		if a.PeerReachable() {
			t.Error("reachable: a silent node")
		}
		f.Receive(&pb.NodeState{Node: "b"}, time.Time{})
		f.S.Peer.Refused = true
		if a.PeerReachable() {
			t.Error("reachable: a node whose process is not running")
		}
	})
}

func TestAgent_PeerVIPs(t *testing.T) {
	a, f := newAgent("a", recordtest.Paired())
	f.Receive(&pb.NodeState{Node: "b", Vips: []*pb.VipState{{Mac: "02:00:00:00:00:0b"}}}, time.Time{})
	if v := a.PeerVIPs(); len(v) != 1 || v[0].Mac != "02:00:00:00:00:0b" {
		t.Error(v)
	}
}

func TestAgent_StandbyLife(t *testing.T) {
	a, f := newAgent("b", recordtest.Solo())
	f.S.UpstreamChanged(state.Following, f.Now())
	f.Following(2)
	if life, ok := a.StandbyLife(); life != uint64(f.Token()) || !ok || f.S.Postgres.ReplicaEpoch != 1 {
		t.Errorf("life %d, ok %v, replica from epoch %d", life, ok, f.S.Postgres.ReplicaEpoch)
	}
	f.Store.Set(recordtest.FailedOver())
	if _, ok := a.StandbyLife(); ok {
		t.Error("readable although this node is the recorded primary")
	}
}

func TestAgent_ConnectionOpenedPushesState(t *testing.T) {
	a, f := newAgent("a", recordtest.Paired())
	if a.ConnectionOpened(); !nodetest.Signaled(f.Push) {
		t.Error("not pushed")
	}
}

// A node whose files can't be read still votes, and forwards its clients' requests.
func TestAgent_KeepsRunningWithUnreadableData(t *testing.T) {
	pgbin.Require(t)
	a := New(nodetest.Config("b", recordtest.FailedOver()))
	cfg := nodetest.PostgresConfig(t.TempDir())
	cfg.SocketDir = "/tmp"
	nodetest.Wrap(a.Node).WithPostgres(t, cfg)
	if err := os.MkdirAll(filepath.Join(cfg.StateDir, "postgres", "data.json"), 0o700); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if err := a.Run(ctx); err != nil || ctx.Err() == nil {
		t.Errorf("the agent has stopped: %v", err)
	}
	s := report.NodeState(a.Node, a.View())
	if s.Role != string(decide.Broken) || !strings.Contains(s.RoleReason, "data.json") {
		t.Errorf("it shows: %s: %s", s.Role, s.RoleReason)
	}
}

func TestAgent_IsStartingUntilItHasReadItsData(t *testing.T) {
	a, _ := newAgent("b", recordtest.Paired())
	if role := report.NodeState(a.Node, a.View()).Role; role != "starting" {
		t.Errorf("it reports %q, so a restarted primary wouldn't wait for its WAL position", role)
	}
}
