package report

import (
	"strings"
	"testing"
	"time"

	"kineshim/failover/datanode/nodetest"
	"kineshim/failover/state"
	"kineshim/internal/record/recordtest"
	"kineshim/postgres"
	pb "kineshim/proto"
)

// readyStandby is b, paired and streaming from a, with a virtual address and a witness that work.
func readyStandby() (nodetest.Node, *pb.VipState) {
	f := nodetest.New("b", recordtest.Paired())
	vip := &pb.VipState{Address: "192.0.2.50"}
	f.VIPs = func() []*pb.VipState { return []*pb.VipState{vip} }
	f.Store.Raft.Probes = map[string]state.Probe{"w": {Reachable: true}, "b": {Reachable: true}}
	pg := &f.S.Postgres
	pg.Data = postgres.DataState{Exists: true, Complete: true, SystemID: 7, Timeline: 2}
	f.S.Run.Up, f.S.Run.Table.Checked, f.S.Standby.UnstreamedSince = true, true, time.Time{}
	f.S.Run.Obs, f.S.Run.ObsAt = postgres.Observation{InRecovery: true, Timeline: 2, ReplayLSN: 500}, time.Now()
	f.Receive(&pb.NodeState{
		Node: "a", Epoch: 1, Role: "primary", Timeline: 2, FlushLsn: 500, GateOpen: true,
		Vips: []*pb.VipState{{Address: vip.Address}},
	}, time.Now())
	f.S.Run.Verification.Done = true
	return f, vip
}

func TestRehearsal_EachFailedPreconditionDisarms(t *testing.T) {
	if f, _ := readyStandby(); !statusOf(f).Armed {
		t.Fatalf("not armed without a fault: %q", statusOf(f).NotArmed)
	}
	longAgo := time.Now().Add(-time.Minute)
	for name, c := range map[string]struct {
		need, says string
		fault      func(nodetest.Node, *pb.VipState)
	}{
		"witness unreachable": {NeedWitnessLink, "no route", func(f nodetest.Node, _ *pb.VipState) {
			f.Store.Raft.Probes["w"] = state.Probe{Problem: "no route"}
		}},
		"witness not reached since the start": {NeedWitnessLink, "has not reached", func(f nodetest.Node, _ *pb.VipState) {
			delete(f.Store.Raft.Probes, "w")
		}},
		"witness read-only": {NeedWitnessVote, "read-only", func(f nodetest.Node, _ *pb.VipState) {
			f.Store.Raft.Probes["w"] = state.Probe{Reachable: true, Problem: "read-only"}
		}},
		"own disk slow": {NeedOwnVote, "too slow", func(f nodetest.Node, _ *pb.VipState) {
			f.Store.Raft.Probes["b"] = state.Probe{Reachable: true, Problem: "too slow"}
		}},
		"PostgreSQL hangs": {NeedPostgres, "doesn't respond",
			func(f nodetest.Node, _ *pb.VipState) { f.S.Run.ObsAt = longAgo }},
		"no session": {NeedPostgres, nodetest.ErrInjected.Error(), func(f nodetest.Node, _ *pb.VipState) {
			f.S.Standby.Prepare.Note(nodetest.ErrInjected, longAgo)
		}},
		"WAL lost in a restart": {NeedWAL, "caught up", func(f nodetest.Node, _ *pb.VipState) {
			f.S.Run.Obs.ReplayLSN, f.S.Run.Verification = 400, state.Verification{}
		}},
		"interface renamed": {NeedVIP, "no eth0", func(_ nodetest.Node, v *pb.VipState) {
			v.Unusable, v.Problem = true, "no eth0"
		}},
		"address not configured": {NeedVIP, "vips setting",
			func(_ nodetest.Node, v *pb.VipState) { v.Address = "192.0.2.51" }},
	} {
		t.Run(name, func(t *testing.T) {
			f, vip := readyStandby()
			c.fault(f, vip)
			st := statusOf(f)
			if st.Armed || !strings.Contains(strings.Join(st.NotArmed, "; "), c.says) || !stateOf(f).Lacks(c.need) {
				t.Errorf("armed %v: %q; it reports %v", st.Armed, st.NotArmed, stateOf(f).TakeoverProblems)
			}
		})
	}
}
