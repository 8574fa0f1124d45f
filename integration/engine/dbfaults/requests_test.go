package dbfaults

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// end returns the end of the range of keys with a prefix.
func end(prefix string) []byte { return []byte(clientv3.GetPrefixRangeEnd(prefix)) }

func get(key string) *pb.RangeRequest { return &pb.RangeRequest{Key: []byte(key)} }

func list(prefix string) *pb.RangeRequest {
	return &pb.RangeRequest{Key: []byte(prefix), RangeEnd: end(prefix)}
}

func put(key, value string) *pb.PutRequest {
	return &pb.PutRequest{Key: []byte(key), Value: []byte(value)}
}

func rangeOp(r *pb.RangeRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: r}}
}

func putOp(p *pb.PutRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: p}}
}

func deleteOp(d *pb.DeleteRangeRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: d}}
}

func txnOp(txn *pb.TxnRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: txn}}
}

func modIs(key string, revision int64) *pb.Compare {
	return &pb.Compare{Key: []byte(key), Result: pb.Compare_EQUAL, Target: pb.Compare_MOD,
		TargetUnion: &pb.Compare_ModRevision{ModRevision: revision}}
}

// create, update and remove are Kubernetes' transactions.
func create(key, value string) *pb.TxnRequest {
	return &pb.TxnRequest{Compare: []*pb.Compare{modIs(key, 0)}, Success: []*pb.RequestOp{putOp(put(key, value))}}
}

func update(key, value string, mod int64) *pb.TxnRequest {
	return &pb.TxnRequest{
		Compare: []*pb.Compare{modIs(key, mod)}, Success: []*pb.RequestOp{putOp(put(key, value))},
		Failure: []*pb.RequestOp{rangeOp(get(key))},
	}
}

func remove(key string, mod int64) *pb.TxnRequest {
	return &pb.TxnRequest{
		Compare: []*pb.Compare{modIs(key, mod)}, Success: []*pb.RequestOp{deleteOp(&pb.DeleteRangeRequest{Key: []byte(key)})},
		Failure: []*pb.RequestOp{rangeOp(get(key))},
	}
}

// version returns a version as the engine reports it: kine doesn't count them.
func version(n int64) int64 {
	if usesKine() {
		return 0
	}
	return n
}

// same reports whether two are equal in every field; nil is an absent key.
func same(a, b *mvccpb.KeyValue) bool {
	if a == nil || b == nil {
		return a == b
	}
	return bytes.Equal(a.Key, b.Key) && bytes.Equal(a.Value, b.Value) && a.ModRevision == b.ModRevision &&
		a.CreateRevision == b.CreateRevision && a.Version == b.Version && a.Lease == b.Lease
}

// sameKVs describes where two lists differ.
func sameKVs(got, want []*mvccpb.KeyValue) error {
	for i := range min(len(got), len(want)) {
		if !same(got[i], want[i]) {
			return fmt.Errorf("number %d is %v, not %v", i, got[i], want[i])
		}
	}
	if len(got) != len(want) {
		return fmt.Errorf("%d keys, not %d", len(got), len(want))
	}
	return nil
}

// upTo is a known revision.
func upTo(revision int64) func() int64 { return func() int64 { return revision } }

// follow collects a watch's events until it has delivered everything up to a revision; 0 means that
// the revision isn't known yet. It gives up when no event has arrived for callTimeout.
func follow(ctx context.Context, c client, create *pb.WatchCreateRequest, until func() int64) ([]*mvccpb.Event, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stuck := time.AfterFunc(callTimeout, cancel)
	defer stuck.Stop()
	stream, err := c.Watch(ctx)
	if err != nil {
		return nil, err
	}
	if err := stream.Send(&pb.WatchRequest{
		RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}); err != nil {
		return nil, err
	}
	asking := make(chan struct{})
	defer func() { cancel(); <-asking }()
	go func() {
		defer close(asking)
		request := &pb.WatchRequest{
			RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}}
		for stream.Send(request) == nil {
			select {
			case <-ctx.Done():
				return
			case <-time.After(progressEvery):
			}
		}
	}()
	var events []*mvccpb.Event
	for {
		response, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			err = errors.New("the stream was closed")
		}
		if err != nil {
			return events, fmt.Errorf("after %d events: %w", len(events), err)
		}
		if response.Canceled {
			return events, fmt.Errorf("canceled: %v", response)
		}
		if len(response.Events) > 0 {
			stuck.Reset(callTimeout)
		}
		events = append(events, response.Events...)
		reached := int64(0)
		if n := len(events); n > 0 {
			reached = events[n-1].Kv.ModRevision
		}
		if response.WatchId == -1 {
			reached = response.Header.Revision
		}
		if revision := until(); revision > 0 && reached >= revision {
			return events, nil
		}
	}
}

// progressEvery is the interval of progress requests on a watch.
const progressEvery = 20 * time.Millisecond

// current returns the current revision.
func current(t tester, c client) int64 {
	t.Helper()
	return must(t, c.Range, get("/no/such/key")).Header.Revision
}
