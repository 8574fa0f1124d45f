package control

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"kineshim/failover/datanode"
	"kineshim/failover/datanode/nodetest"
	"kineshim/failover/report"
	"kineshim/failover/state"
	"kineshim/internal/record"
	"kineshim/internal/record/recordtest"
	pb "kineshim/proto"

	"google.golang.org/grpc"
)

func TestRaiseLevel_IsProposedOnce(t *testing.T) {
	raised := recordtest.After(record.Command{Kind: record.Raise, By: "a", Level: 2})
	for name, c := range map[string]struct {
		rec      *record.Record
		refusal  error
		done     bool
		reason   string
		proposed bool
	}{
		"all understand it": {recordtest.Paired(), nil, true, "", true},
		"one does not": {recordtest.Paired(), errors.New("w runs an older version"), false,
			"w runs an older version", true},
		"it was done already": {raised, nil, true, "", false},
	} {
		t.Run(name, func(t *testing.T) {
			f := nodetest.New("a", c.rec)
			f.Store.Raft = state.RaftStatus{Leader: true, Barrier: true, LeaderName: "a"}
			f.Store.SetLease(time.Second)
			var proposed []record.Command
			f.Store.OnPropose = func(_ context.Context, cmd record.Command) (datanode.Outcome, error) {
				proposed = append(proposed, cmd)
				if c.refusal != nil {
					return datanode.NotDone, c.refusal
				}
				return datanode.Done, nil
			}
			r, err := Server{Node: f.Node}.RaiseLevel(t.Context(), &pb.RaiseLevelRequest{Level: 2, Operator: "alice"})
			if err != nil || r.Done != c.done || !strings.Contains(r.Reason, c.reason) || (len(proposed) == 1) != c.proposed {
				t.Fatalf("%+v, %v, proposed %+v", r, err, proposed)
			}
			if c.proposed && (proposed[0].Kind != record.Raise || proposed[0].Level != 2 || proposed[0].By != "a" ||
				!strings.Contains(proposed[0].Why, "alice")) {
				t.Errorf("proposed %+v", proposed[0])
			}
		})
	}
}

// raisingPeer is the leader and raises the level, which the follower learns a moment later.
type raisingPeer struct {
	pb.PeerClient
	heard func()
}

func (p raisingPeer) RaiseLevel(
	context.Context, *pb.RaiseLevelRequest, ...grpc.CallOption,
) (*pb.RaiseLevelResponse, error) {
	time.AfterFunc(50*time.Millisecond, p.heard)
	return &pb.RaiseLevelResponse{Done: true}, nil
}

func TestRaiseLevel_FollowerWaitsForNewLevel(t *testing.T) {
	f := nodetest.New("a", recordtest.Paired())
	f.Store.Lead("b")
	f.Node.Peer = raisingPeer{heard: func() {
		f.Store.Set(recordtest.After(record.Command{Kind: record.Raise, By: "b", Level: 2}))
	}}
	r, err := Server{Node: f.Node}.RaiseLevel(t.Context(), &pb.RaiseLevelRequest{Level: 2, Operator: "alice"})
	if err != nil || !r.Done || report.Status(f.Node, f.View()).Level != 2 {
		t.Errorf("%+v, %v, level %d", r, err, report.Status(f.Node, f.View()).Level)
	}
}
