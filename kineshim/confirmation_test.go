package kineshim

import (
	"context"
	"errors"
	"testing"
	"time"

	"kineshim/kineshim/engine"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
)

const noHeartbeat = "no voter has answered"

// loseMajority leaves the node's gate open, as a stopped clock does, but lets it confirm nothing.
func (n *node) loseMajority() {
	n.gate.set(func(g *fakeGate) { g.unconfirmed = errors.New(noHeartbeat) })
}

// startUnconfirmedCluster starts a cluster whose primary has lost its majority. Requests don't wait.
func startUnconfirmedCluster(t *testing.T) *cluster {
	t.Helper()
	c := startCluster(t, func(o *Options) { o.MaxWait = -1 })
	c.b.follow(t, c.b.router.Route())
	c.a.loseMajority()
	return c
}

func TestNeedsConfirmation_UnlessACommitProvesTheResult(t *testing.T) {
	txn := func(ops ...*pb.ResponseOp) *pb.TxnResponse { return &pb.TxnResponse{Succeeded: true, Responses: ops} }
	nested := func(ops ...*pb.ResponseOp) *pb.ResponseOp {
		return &pb.ResponseOp{Response: &pb.ResponseOp_ResponseTxn{ResponseTxn: txn(ops...)}}
	}
	deleted := func(keys int64) *pb.ResponseOp {
		r := &pb.DeleteRangeResponse{Deleted: keys}
		return &pb.ResponseOp{Response: &pb.ResponseOp_ResponseDeleteRange{ResponseDeleteRange: r}}
	}
	get := &pb.ResponseOp{Response: &pb.ResponseOp_ResponseRange{ResponseRange: &pb.RangeResponse{}}}
	put := &pb.ResponseOp{Response: &pb.ResponseOp_ResponsePut{ResponsePut: &pb.PutResponse{}}}

	for _, c := range []struct {
		name     string
		response any
		err      error
		want     bool
	}{
		{"range", &pb.RangeResponse{}, nil, true},
		{"failed compare", &pb.TxnResponse{}, nil, true},
		{"transaction that reads", txn(get, nested(get)), nil, true},
		{"transaction that deletes nothing", txn(get, deleted(0), nested(deleted(0))), nil, true},
		{"delete of nothing", &pb.DeleteRangeResponse{}, nil, true},
		{"time to live", &pb.LeaseTimeToLiveResponse{}, nil, true},
		{"role that may have been granted already", &pb.AuthUserGrantRoleResponse{}, nil, true},
		{"put with a missing lease", (*pb.PutResponse)(nil), rpctypes.ErrGRPCLeaseNotFound, true},

		{"put", &pb.PutResponse{}, nil, false},
		{"delete", &pb.DeleteRangeResponse{Deleted: 1}, nil, false},
		{"transaction that puts", txn(get, put), nil, false},
		{"transaction that deletes", txn(deleted(0), nested(deleted(2))), nil, false},
		{"unavailable", nil, engine.Unavailable("stopped"), false},
	} {
		if got := new(call).needsConfirmation(c.response, c.err); got != c.want {
			t.Errorf("%s: needsConfirmation() = %v; want %v", c.name, got, c.want)
		}
	}
}

func TestUnconfirmedPrimary_GivesNoCurrentAnswerThroughEitherNode(t *testing.T) {
	c := startUnconfirmedCluster(t)
	key := []byte("k")
	put := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key}}}

	for _, n := range []*node{c.a, c.b} {
		kv := pb.NewKVClient(dial(t, n.client))
		_, err := kv.Range(soon(t), &pb.RangeRequest{Key: key})
		wantCode(t, err, codes.Unavailable, noHeartbeat)
		_, err = kv.Txn(soon(t), &pb.TxnRequest{})
		wantCode(t, err, codes.Unavailable, noHeartbeat)
		_, err = kv.Txn(soon(t), &pb.TxnRequest{Success: []*pb.RequestOp{put}}) // the ledger fails every compare
		wantCode(t, err, codes.Unavailable, noHeartbeat)
		_, err = kv.DeleteRange(soon(t), &pb.DeleteRangeRequest{Key: key})
		wantCode(t, err, codes.Unavailable, noHeartbeat)

		parts, err := kv.RangeStream(soon(t), &pb.RangeRequest{Key: key})
		if err == nil {
			_, err = parts.Recv()
		}
		wantCode(t, err, codes.Unavailable, noHeartbeat)

		if _, _, err := readKey(t, n, true); err != nil {
			t.Errorf("a serializable read failed: %v", err)
		}
		if _, err := kv.Put(soon(t), &pb.PutRequest{Key: key}); err != nil {
			t.Errorf("a put failed: %v", err)
		}
	}
}

func TestStandbysTerm_ReplacesTheHeartbeat(t *testing.T) {
	c := startUnconfirmedCluster(t)
	for _, n := range []*node{c.a, c.b} {
		n.gate.set(func(g *fakeGate) { g.term = 4 })
	}

	if _, from, err := readKey(t, c.b, false); err != nil || from != "replica" {
		t.Errorf("a read came from %q, %v; want the replica's answer", from, err)
	}

	c.b.replica.set(func(r *fakeReplica) { r.source = ledgerEngineID + 1 })
	if _, from, err := readKey(t, c.b, false); err != nil || from != "a" {
		t.Errorf("a forwarded read came from %q, %v; want the primary's answer", from, err)
	}
}

func TestUnconfirmedPrimary_AnswersAWaitingDeleteOnceConfirmed(t *testing.T) {
	c := startCluster(t)
	c.a.loseMajority()
	kv := pb.NewKVClient(dial(t, c.a.client))
	result := make(chan error, 1)
	go func() {
		_, err := kv.DeleteRange(soon(t), &pb.DeleteRangeRequest{Key: []byte("k")})
		result <- err
	}()

	select {
	case err := <-result:
		t.Fatalf("DeleteRange() = %v before it was confirmed", err)
	case <-time.After(50 * time.Millisecond):
	}

	c.a.gate.set(func(g *fakeGate) { g.unconfirmed = nil })
	if err := within(t, result); err != nil {
		t.Errorf("DeleteRange() = %v after it was confirmed", err)
	}
}

func TestUnconfirmedPrimary_ReportsNoMissingLease(t *testing.T) {
	n := startPrimary(t, "a")
	n.loseMajority()
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	s := &localStream{server: &n.endpoint.dispatcher.local, token: n.gate.token, ctx: ctx, cancel: cancel}

	if err := s.pass(&pb.LeaseKeepAliveResponse{TTL: 5}); err != nil {
		t.Errorf("a renewal is withheld: %v", err)
	}
	if err := s.pass(&pb.LeaseKeepAliveResponse{}); !engine.NotDone(err) {
		t.Errorf("pass() = %v for a missing lease; want Unavailable", err)
	}
}
