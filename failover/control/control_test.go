package control

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kineshim/failover/datanode"
	"kineshim/failover/datanode/nodetest"
	"kineshim/failover/gate"
	"kineshim/failover/state"
	"kineshim/internal/record"
	"kineshim/internal/record/recordtest"
	pb "kineshim/proto"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// When the network is back, there is a leader a moment later. So a command in that moment, as in
// shimctl pause; ...; shimctl resume, must not be refused.
func TestSetPaused_WaitsForLeader(t *testing.T) {
	f := nodetest.New("a", recordtest.Paired())
	f.Store.Raft = state.RaftStatus{}
	f.Store.OnPropose = func(context.Context, record.Command) (datanode.Outcome, error) {
		if f.Store.Status().LeaderName != "a" {
			return datanode.NotDone, errors.New("no leader")
		}
		return datanode.Done, nil
	}
	elected := time.AfterFunc(50*time.Millisecond, func() { f.Store.Lead("a") })
	defer elected.Stop()
	if _, err := (Server{Node: f.Node}).SetPaused(t.Context(),
		&pb.SetPausedRequest{Paused: true, Operator: "test"}); err != nil {
		t.Error(err)
	}
}

// A record that already has the requested state counts only if it is known to be the latest.
func TestSetPaused_NoOpNeedsMajority(t *testing.T) {
	lead := state.RaftStatus{Leader: true, Barrier: true, LeaderName: "a"}
	for name, c := range map[string]struct {
		raft     state.RaftStatus
		lease    time.Duration
		paused   bool // the wanted state, which the record doesn't have
		proposed bool
		want     string // part of the error; "": none
	}{
		"not paused already, and it leads":     {lead, time.Second, false, false, ""},
		"not paused by an old record, cut off": {state.RaftStatus{}, 0, false, true, "no leader"},
		"not paused, lease expired":            {lead, 0, false, true, "refused by the test"},
		"not paused, leads and has not caught up": {state.RaftStatus{Leader: true, LeaderName: "a"}, time.Second, false,
			true, "refused by the test"},
		"to be paused, and it leads": {lead, time.Second, true, true, "refused by the test"},
	} {
		t.Run(name, func(t *testing.T) {
			f := nodetest.New("a", recordtest.Paired())
			store := f.Store
			store.Raft = c.raft
			store.SetLease(c.lease)
			proposed := false
			store.OnPropose = func(context.Context, record.Command) (datanode.Outcome, error) {
				proposed = true
				return datanode.NotDone, errors.New("refused by the test")
			}
			_, err := setPaused(t.Context(), f.Node, &pb.SetPausedRequest{Paused: c.paused, Operator: "test"})
			if (err == nil) != (c.want == "") || !strings.Contains(status.Convert(err).Message(), c.want) ||
				proposed != c.proposed {
				t.Errorf("%v, proposed %t; want %q, %t", err, proposed, c.want, c.proposed)
			}
			// Unavailable would mean a lost connection.
			if err != nil && status.Code(err) != codes.FailedPrecondition {
				t.Errorf("%v", err)
			}
		})
	}
}

// A record that was read before the switchover ended says nothing about its outcome.
func TestSwitchOver_SuccessBetweenReadsIsNotFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := nodetest.New("a", recordtest.Paired()).Serving(1)
		answer := make(chan *pb.PromoteResponse, 1)
		go func() {
			r, err := switchOverOnRequest(t.Context(), f.Node, &pb.PromoteRequest{Node: "b"})
			if err != nil {
				t.Error(err)
			}
			answer <- r
		}()
		synctest.Wait()
		f.Store.Lock()
		f.Store.AfterRecord = sync.OnceFunc(func() { // b takes over, and this node learns it
			f.Store.Set(recordtest.FailedOver())
			f.Update(func(s *state.State, _ time.Time) {
				s.Requests.SwitchTo, s.Peer.Last = "", &pb.NodeState{GateOpen: true, Epoch: 2}
			})
		})
		f.Store.Unlock()
		if r := <-answer; !r.GetDone() || r.GetEpoch() != 2 {
			t.Errorf("response: %v", r)
		}
	})
}

// On slow disks, the standby's election can take longer than the request lasts.
func TestSwitchOver_ExpiredRequestIsNotFailure(t *testing.T) {
	for _, c := range []struct {
		name, reason string
		done         bool
		code         codes.Code
		then         func(nodetest.Node)
	}{
		{name: "b takes over late", done: true, then: func(f nodetest.Node) {
			f.Store.Set(recordtest.FailedOver())
			f.Update(func(s *state.State, _ time.Time) { s.Peer.Last = &pb.NodeState{GateOpen: true, Epoch: 2} })
		}},
		{name: "a serves again", reason: "a stays the primary", then: func(f nodetest.Node) {
			f.Store.Lead("a")
			f.Store.SetLease(time.Minute)
			f.Gate.Begin(gate.Token{Epoch: 1, Generation: 1}, &nodetest.Sentinel{})
			f.Gate.Open()
		}},
		{name: "neither serves", code: codes.Aborted, then: func(nodetest.Node) {}},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := nodetest.New("a", recordtest.Paired()).Serving(1)
				time.AfterFunc(state.SwitchoverTimeout, func() {
					f.Update(func(s *state.State, _ time.Time) { s.Requests.SwitchTo = "" })
				})
				time.AfterFunc(state.SwitchoverTimeout+time.Second, func() { c.then(f) })
				r, err := switchOverOnRequest(t.Context(), f.Node, &pb.PromoteRequest{Node: "b"})
				if r.GetDone() != c.done || !strings.Contains(r.GetReason(), c.reason) || status.Code(err) != c.code {
					t.Errorf("%v, %v", r, err)
				}
			})
		})
	}
}

func TestSwitchOver_OnlyAnOperatorInterruptsWork(t *testing.T) {
	for want, begin := range map[string]func(*datanode.View){
		"restored": func(v *datanode.View) { v.Requests.Restores++ },
		"replaced": func(v *datanode.View) { v.Requests.Replace = "w" },
	} {
		f := nodetest.New("a", recordtest.Paired()).Serving(1)
		f.Transact(begin)
		r, err := PeerServer{Node: f.Node}.Switchover(t.Context(), &pb.PromoteRequest{Node: "b", Why: "k3s has failed"})
		if err != nil || !strings.Contains(r.Reason, want) || f.State().Requests.SwitchTo != "" {
			t.Errorf("got %v, %v; want a refusal with %q", r, err, want)
		}
	}
}
