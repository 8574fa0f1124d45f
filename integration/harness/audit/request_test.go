package audit

import (
	"context"
	"errors"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"kineshim/integration/harness/watchcheck"
)

// fakeKV returns the responses that a test has set.
type fakeKV struct {
	pb.KVClient
	rng  *pb.RangeResponse
	put  *pb.PutResponse
	del  *pb.DeleteRangeResponse
	txn  *pb.TxnResponse
	sent *pb.TxnRequest
	err  error
}

func (f *fakeKV) Range(context.Context, *pb.RangeRequest, ...grpc.CallOption) (*pb.RangeResponse, error) {
	return f.rng, f.err
}

func (f *fakeKV) Put(context.Context, *pb.PutRequest, ...grpc.CallOption) (*pb.PutResponse, error) {
	return f.put, f.err
}

func (f *fakeKV) DeleteRange(context.Context, *pb.DeleteRangeRequest,
	...grpc.CallOption) (*pb.DeleteRangeResponse, error) {
	return f.del, f.err
}

func (f *fakeKV) Txn(_ context.Context, r *pb.TxnRequest, _ ...grpc.CallOption) (*pb.TxnResponse, error) {
	f.sent = r
	return f.txn, f.err
}

var (
	header = &pb.ResponseHeader{Revision: 9}
	stored = &mvccpb.KeyValue{Key: []byte("a"), Value: []byte("v"), CreateRevision: 3, ModRevision: 5, Version: 2}
	state  = watchcheck.KV{Value: "v", Create: 3, Mod: 5, Version: 2}
)

func putAnswer() *pb.ResponseOp {
	return &pb.ResponseOp{Response: &pb.ResponseOp_ResponsePut{ResponsePut: &pb.PutResponse{}}}
}

func TestRequest_ParsesResponses(t *testing.T) {
	other := proto.CloneOf(stored)
	other.Key = []byte("b")
	for _, test := range []struct {
		name      string
		request   Entry
		looks     bool
		kv        fakeKV
		succeeded bool
		deleted   int64
		seen      []watchcheck.KV
	}{
		{"get", Entry{Op: Get, Key: "a"}, false, fakeKV{
			rng: &pb.RangeResponse{Header: header, Kvs: []*mvccpb.KeyValue{stored}}}, true, 0, []watchcheck.KV{state}},
		{"get of nothing", Entry{Op: Get, Key: "a"}, false, fakeKV{rng: &pb.RangeResponse{Header: header}}, true, 0,
			[]watchcheck.KV{{}}},
		{"put", Entry{Op: Put, Key: "a"}, false, fakeKV{put: &pb.PutResponse{Header: header}}, true, 0, nil},
		{"put that shows", Entry{Op: Put, Key: "a"}, true, fakeKV{put: &pb.PutResponse{Header: header, PrevKv: stored}},
			true, 0, []watchcheck.KV{state}},
		{"put that shows nothing", Entry{Op: Put, Key: "a"}, true, fakeKV{put: &pb.PutResponse{Header: header}}, true,
			0, []watchcheck.KV{{}}},
		{"delete", Entry{Op: Remove, Key: "a"}, true,
			fakeKV{del: &pb.DeleteRangeResponse{Header: header, Deleted: 1, PrevKvs: []*mvccpb.KeyValue{stored}}}, true,
			1, []watchcheck.KV{state}},
		{"pair", Entry{Op: GetPair, Key: "a", Second: "b"}, false,
			fakeKV{txn: &pb.TxnResponse{Header: header, Succeeded: true, Responses: []*pb.ResponseOp{
				rangeAnswer(stored), rangeAnswer(other)}}}, true, 0, []watchcheck.KV{state, state}},
		{"set", Entry{Op: Update, Key: "a"}, true,
			fakeKV{txn: &pb.TxnResponse{Header: header, Succeeded: true, Responses: []*pb.ResponseOp{putAnswer()}}},
			true, 0, nil},
		{"set refused", Entry{Op: Update, Key: "a"}, true,
			fakeKV{txn: &pb.TxnResponse{Header: header, Responses: []*pb.ResponseOp{rangeAnswer()}}}, false, 0,
			[]watchcheck.KV{{}}},
		{"set refused without details", Entry{Op: Update, Key: "a"}, false,
			fakeKV{txn: &pb.TxnResponse{Header: header}}, false, 0, nil},
	} {
		e := test.request
		e.Looks, e.End = test.looks, 1
		if err := e.ask(t.Context(), clientv3.NewKVFromKVClient(&test.kv, nil)); err != nil {
			t.Errorf("%s: %v", test.name, err)
			continue
		}
		if e.Revision != 9 || (e.Outcome == Acknowledged) != test.succeeded || e.Deleted != test.deleted ||
			e.looked() != (test.seen != nil) {
			t.Errorf("%s: %v", test.name, &e)
		}
		for i, want := range test.seen {
			if have := e.Seen[e.keys()[i]]; have != want {
				t.Errorf("%s: saw %v", test.name, e.Seen)
			}
		}
	}
}

func TestRequest_MalformedResponseIsError(t *testing.T) {
	other := proto.CloneOf(stored)
	other.Key = []byte("b")
	for name, test := range map[string]struct {
		request Entry
		kv      fakeKV
	}{
		"another key": {Entry{Op: Get, Key: "a"},
			fakeKV{rng: &pb.RangeResponse{Header: header, Kvs: []*mvccpb.KeyValue{other}}}},
		"two keys": {Entry{Op: Get, Key: "a"},
			fakeKV{rng: &pb.RangeResponse{Header: header, Kvs: []*mvccpb.KeyValue{stored, stored}}}},
		"unasked": {Entry{Op: Put, Key: "a"}, fakeKV{put: &pb.PutResponse{Header: header, PrevKv: stored}}},
		"too few answers": {Entry{Op: GetPair, Key: "a", Second: "b"},
			fakeKV{txn: &pb.TxnResponse{Header: header, Succeeded: true, Responses: []*pb.ResponseOp{rangeAnswer()}}}},
		"too many answers": {Entry{Op: Update, Key: "a"},
			fakeKV{txn: &pb.TxnResponse{Header: header, Responses: []*pb.ResponseOp{rangeAnswer()}}}},
	} {
		err := test.request.ask(t.Context(), clientv3.NewKVFromKVClient(&test.kv, nil))
		if odd := (malformedError{}); !errors.As(err, &odd) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestCompare_IsSentAsModeled(t *testing.T) {
	for _, c := range []Compare{
		{Target: Mod, Number: 5}, {Target: Created, Number: 3}, {Target: Version, Number: 2}, {Target: Value, Nonce: "v"},
	} {
		e := Entry{Op: Update, Key: "a", Compare: c, Nonce: "w"}
		kv := &fakeKV{err: errors.New("none")}
		_ = e.ask(t.Context(), clientv3.NewKVFromKVClient(kv, nil))
		sent := kv.sent.Compare[0]
		nonce := watchcheck.StateOf(&mvccpb.KeyValue{Value: sent.GetValue()}).Value
		if sent.Result != pb.Compare_EQUAL ||
			sent.GetModRevision()+sent.GetCreateRevision()+sent.GetVersion() != c.Number || nonce != c.Nonce ||
			sent.Target.String() != map[Target]string{Mod: "MOD", Created: "CREATE", Version: "VERSION",
				Value: "VALUE"}[c.Target] {
			t.Errorf("%v is sent as %v", c, sent)
		}
	}
}

func TestRequest_OnlyRefusalClaimsNotApplied(t *testing.T) {
	rec, err := NewRecorder("")
	if err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]Outcome{"context deadline exceeded": Unknown,
		"etcdserver: no leader: none": Refused} {
		kv := &fakeKV{err: status.Error(codes.Unavailable, text)}
		e := rec.do(t.Context(), Endpoint{"a", clientv3.NewKVFromKVClient(kv, nil)}, put("a"), time.Second)
		if e.Outcome != want || e.Code != "Unavailable" || e.answered() || e.unknown() != (want == Unknown) {
			t.Errorf("%s: %v", text, &e)
		}
	}
}

func TestCrowd_SendsAllKindsOfRequests(t *testing.T) {
	rec, err := NewRecorder("")
	if err != nil {
		t.Fatal(err)
	}
	kv := &fakeKV{err: status.Error(codes.Unavailable, "etcdserver: no leader: none")}
	l := Load{Recorder: rec, Prefix: "/"}
	l.Crowd = &Crowd{Members: []Member{
		{Habits{Timeout: time.Second, Reads: 50, Pairs: 10}, []Endpoint{{"a", clientv3.NewKVFromKVClient(kv, nil)}}}}}
	c := l.member(0, l.Crowd.Members[0])
	c.revision = 100
	kinds := map[Op]bool{}
	for range 1000 {
		kinds[c.choose().Op] = true
		c.view[c.choose().Key] = watchcheck.KV{Mod: 7}
	}
	if len(kinds) != 10 { // all but lists
		t.Error(kinds)
	}
}
