package kineshim

import (
	"context"
	"crypto/tls"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/kineshim/caller"
	"kineshim/kineshim/endpointtest"
	"kineshim/kineshim/engine"
	"kineshim/kineshim/membudget"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
)

// Only nodes can send the metadata that a node adds to a forwarded call.
func TestMetadata_DropsNodeKeysFromClients(t *testing.T) {
	client := metadata.NewIncomingContext(caller.StreamSince(t.Context(), time.Now()),
		metadata.Pairs(":authority", "kv:2379", caller.OperatorKey, "true", caller.CommonNameKey, "root"))
	client = peer.NewContext(client, &peer.Peer{AuthInfo: credentials.TLSInfo{State: tls.ConnectionState{}}})
	client, _ = membudget.New(1<<20, 1<<20, time.Second).Reserve(client, membudget.Terms{})
	var md metadata.MD
	_ = membudget.Relay(client, func() error { // it returns this function's error
		out := caller.Outgoing(client, "b", 4, 7, engine.Attempt{ID: 1, After: 1, Again: true})
		md, _ = metadata.FromOutgoingContext(out)
		return nil
	})
	ours := func(md metadata.MD) []string {
		return slices.DeleteFunc(slices.Sorted(maps.Keys(md)), func(key string) bool {
			return !strings.HasPrefix(key, "kineshim-")
		})
	}
	if got := ours(md); len(got) != len(caller.NodeMetadata) {
		t.Fatalf("a forwarded call has %q, and clients are refused %q", got, caller.NodeMetadata)
	}
	for from, want := range map[origin][]string{fromClients: nil, fromOperator: {caller.OperatorKey}, fromPeer: ours(md)} {
		got, _ := metadata.FromIncomingContext(from.context(metadata.NewIncomingContext(t.Context(), md)))
		if !slices.Equal(ours(got), want) {
			t.Errorf("origin %d: %q are left, not %q", from, ours(got), want)
		}
	}
}

// A write that claims an earlier attempt costs a search in the table, so only the node that made
// that attempt may claim it.
func TestMetadata_ClientCannotTriggerAttemptLookup(t *testing.T) {
	primary, standby := startPair(t)
	var repeated, foreign bool
	primary.engine.onPut = func(ctx context.Context, c *engine.Call, _ *pb.PutRequest) (*pb.PutResponse, error) {
		repeated, foreign = c.Attempt.Again, caller.ForwardedBy(ctx) == "x"
		return &pb.PutResponse{Header: &pb.ResponseHeader{Revision: 6}}, nil
	}
	control := endpointtest.Serve(t, primary.endpoint.ControlServerOptions(), primary.endpoint.Register)
	ctx := metadata.AppendToOutgoingContext(soon(t), caller.ForwardedKey, "x", caller.AttemptKey, "5", caller.AttemptKey,
		"1", caller.AttemptKey, "true")
	for name, c := range map[string]struct {
		address string
		want    bool
	}{"a client": {primary.client, false}, "a client of the standby": {standby.client, false}, "an operator": {control,
		false}, "a node": {primary.peer, true}} {
		if _, err := pb.NewKVClient(dial(t, c.address)).Put(ctx, &pb.PutRequest{Key: []byte("k")}); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if repeated != c.want || foreign != c.want {
			t.Errorf("%s: looked up: %v, taken for forwarded: %v; want %v", name, repeated, foreign, c.want)
		}
	}
}
