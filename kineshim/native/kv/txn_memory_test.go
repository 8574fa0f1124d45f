package kv_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"kineshim/kineshim/engine"
	"kineshim/kineshim/membudget"
	"kineshim/kineshim/mvcc"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

const largestResponse = 512 << 10

var everything = mvcc.Span{Open: true}

// requests generates operations on 40 keys of up to 128 KB.
type requests struct{ *rand.Rand }

func (g requests) key() []byte { return fmt.Appendf(nil, "key-%02d", g.IntN(40)) }

func (g requests) put() *pb.PutRequest {
	return &pb.PutRequest{Key: g.key(), Value: make([]byte, g.IntN(2<<(10+g.IntN(7)))), PrevKv: g.IntN(2) == 0}
}

func (g requests) delete() *pb.DeleteRangeRequest {
	return &pb.DeleteRangeRequest{Key: g.key(), RangeEnd: g.key(), PrevKv: g.IntN(4) > 0}
}

func (g requests) list(revision int64) *pb.RangeRequest {
	r := &pb.RangeRequest{Key: []byte("key-"), RangeEnd: []byte("key."), KeysOnly: g.IntN(8) == 0}
	r.Limit, r.Revision = int64(g.IntN(2)*g.IntN(50)), int64(g.IntN(2))*revision
	if g.IntN(3) == 0 {
		r.SortTarget, r.SortOrder = pb.RangeRequest_SortTarget(g.IntN(5)), pb.RangeRequest_SortOrder(g.IntN(3))
	}
	return r
}

func (g requests) txn(revision int64) *pb.TxnRequest {
	r := new(pb.TxnRequest)
	for range 1 + g.IntN(3) {
		op := new(pb.RequestOp)
		switch g.IntN(4) {
		case 0:
			op.Request = &pb.RequestOp_RequestPut{RequestPut: g.put()}
		case 1:
			op.Request = &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: g.delete()}
		default:
			op.Request = &pb.RequestOp_RequestRange{RequestRange: g.list(revision)}
		}
		r.Success = append(r.Success, op)
	}
	return r
}

// Whatever is asked, a response is no larger than the memory that was reserved for it, and a refused
// write has changed nothing.
func TestMemory_EveryResponseIsReservedOrRefused(t *testing.T) {
	a, g := newAttempted(t), requests{rand.New(rand.NewPCG(50, 1))}
	budget := membudget.New(largestResponse, largestResponse, membudget.DefaultStall)
	refused, large := 0, 0
	for round := range 200 {
		for a.e.Keys.Latest().Count(everything) < 30 {
			a.put(string(g.key()), strings.Repeat("v", g.IntN(50_000)))
		}
		if round%50 == 0 { // the sizes then come from the table
			a.close()
			a.open()
		}
		ctx, reservation := budget.Reserve(t.Context(), membudget.Terms{})
		before := a.e.Keys.Committed()
		request, response, err := g.try(ctx, a, before)
		size, held := int64(proto.Size(response)), budget.Usage().Held
		reservation.Release()
		switch {
		case status.Code(err) == codes.ResourceExhausted:
			refused++
			if a.e.Keys.Committed() != before {
				t.Fatalf("round %d: refused after it was committed: %v", round, request)
			}
		case err != nil && status.Code(err) != codes.InvalidArgument:
			t.Fatalf("round %d: %v", round, err)
		case size >= membudget.LargeResponse:
			large++
			if size > held || held > largestResponse {
				t.Fatalf("round %d: %d bytes were reserved for a response of %d: %.300v", round, held, size, request)
			}
		}
	}
	if refused < 20 || large < 20 {
		t.Errorf("only %d requests were refused, and %d had a large response", refused, large)
	}
}

func (g requests) try(ctx context.Context, a *attempted, revision int64) (request, response proto.Message, err error) {
	switch g.IntN(4) {
	case 0:
		r := g.list(revision)
		response, err = a.e.Range(ctx, r)
		return r, response, err
	case 1:
		r := g.delete()
		response, err = a.e.DeleteRange(ctx, new(engine.Call), r)
		return r, response, err
	}
	r := g.txn(revision)
	response, err = a.e.Txn(ctx, new(engine.Call), r)
	return r, response, err
}

// Kubernetes continues after the last key of a page, and computes the remaining items from count.
func TestMemory_PageThatCannotFitIsShorter(t *testing.T) {
	const keys = 30
	a := newAttempted(t)
	for i := range keys {
		a.put(fmt.Sprintf("key-%02d", i), strings.Repeat("v", largestResponse/(2+i%5)))
	}
	budget := membudget.New(largestResponse, largestResponse, membudget.DefaultStall)
	r := &pb.RangeRequest{Key: []byte("key-"), RangeEnd: []byte("key."), Limit: 500}
	for seen, more := 0, true; more; {
		ctx, reservation := budget.Reserve(t.Context(), membudget.Terms{})
		page, err := a.e.Range(ctx, r)
		reservation.Release()
		if err != nil || len(page.Kvs) == 0 || page.Count != int64(keys-seen) {
			t.Fatalf("after %d keys: %d more of %d, %v", seen, len(page.GetKvs()), page.GetCount(), err)
		}
		for _, kv := range page.Kvs {
			if want := fmt.Sprintf("key-%02d", seen); string(kv.Key) != want {
				t.Fatalf("got %s, want %s", kv.Key, want)
			}
			seen++
			r.Key = append([]byte(string(kv.Key)), 0)
		}
		if more = page.More; more == (seen == keys) {
			t.Fatalf("more is %v after %d keys", more, seen)
		}
	}
}
