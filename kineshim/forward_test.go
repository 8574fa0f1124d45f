package kineshim

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"

	"kineshim/kineshim/caller"
	"kineshim/kineshim/engine"
	"kineshim/kineshim/forward"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"kineshim/testkit/testenv"
)

func TestForward_LargeRange(t *testing.T) {
	primary, standby := startPair(t)
	kvs := make([]*mvccpb.KeyValue, 24)
	for i := range kvs {
		kvs[i] = &mvccpb.KeyValue{Key: fmt.Appendf(nil, "k%d", i), Value: bytes.Repeat([]byte{byte(i)}, 1<<20)}
	}
	primary.engine.onRange = func(_ context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
		if string(r.Key) != "k" || r.Limit != 42 {
			return nil, status.Errorf(codes.InvalidArgument, "got %v", r)
		}
		return &pb.RangeResponse{Header: &pb.ResponseHeader{Revision: 5}, Kvs: kvs, Count: 24}, nil
	}
	r, err := pb.NewKVClient(dial(t, standby.client)).Range(soon(t), &pb.RangeRequest{Key: []byte("k"), Limit: 42})
	if err != nil {
		t.Fatal(err)
	}
	if len(r.Kvs) != 24 || !bytes.Equal(r.Kvs[23].Value, kvs[23].Value) || r.Header.MemberId != 12 {
		t.Errorf("got %d keys, header %v", len(r.Kvs), r.Header)
	}
}

func TestEndpoint_RejectsOversizedRequest(t *testing.T) {
	_, standby := startPair(t)
	conn := dial(t, standby.client)
	kv := pb.NewKVClient(conn)
	if _, err := kv.Put(soon(t), &pb.PutRequest{Key: []byte("k"), Value: make([]byte, 3<<19)}); err != nil {
		t.Errorf("1.5 MiB: %v", err)
	}
	_, err := kv.Put(soon(t), &pb.PutRequest{Key: []byte("k"), Value: make([]byte, 5<<19)})
	wantCode(t, err, codes.ResourceExhausted, "")
	watch, err := pb.NewWatchClient(conn).Watch(soon(t))
	if err != nil {
		t.Fatal(err)
	}
	createWatch(t, watch)
	_ = watch.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
		CreateRequest: &pb.WatchCreateRequest{Key: make([]byte, 5<<19)},
	}})
	_, err = watch.Recv()
	wantCode(t, err, codes.ResourceExhausted, "")
}

func TestForward_KeepsErrorDetails(t *testing.T) {
	primary, standby := startPair(t)
	for _, code := range []codes.Code{codes.OutOfRange, codes.Unavailable} {
		want, err := status.New(code, "etcdserver: odd").WithDetails(&errdetails.ErrorInfo{Reason: "because"})
		if err != nil {
			t.Fatal(err)
		}
		primary.engine.onRange = func(context.Context, *pb.RangeRequest) (*pb.RangeResponse, error) {
			return nil, want.Err()
		}
		_, err = pb.NewKVClient(dial(t, standby.client)).Range(soon(t), &pb.RangeRequest{Key: []byte("k")})
		got := status.Convert(err)
		if got.Code() != code || got.Message() != "etcdserver: odd" || len(got.Details()) != 1 ||
			got.Details()[0].(*errdetails.ErrorInfo).Reason != "because" {
			t.Errorf("got %v with %v", got, got.Details())
		}
	}
}

func TestForward_MetadataBothWays(t *testing.T) {
	primary, standby := startPair(t)
	var seen metadata.MD
	primary.engine.onRange = func(ctx context.Context, _ *pb.RangeRequest) (*pb.RangeResponse, error) {
		seen, _ = metadata.FromIncomingContext(ctx)
		if err := grpc.SetHeader(ctx, metadata.Pairs("to-client", "header")); err != nil {
			return nil, err
		}
		return &pb.RangeResponse{}, grpc.SetTrailer(ctx, metadata.Pairs("to-client", "trailer"))
	}
	ctx := metadata.AppendToOutgoingContext(soon(t), "hasleader", "true", "token", "1", "token", "2")
	var header, trailer metadata.MD
	_, err := pb.NewKVClient(dial(t, standby.client)).Range(ctx, &pb.RangeRequest{Key: []byte("k")},
		grpc.Header(&header), grpc.Trailer(&trailer))
	if err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(seen["hasleader"], seen["token"], seen[caller.ForwardedKey]); got != "[true] [1 2] [b]" {
		t.Errorf("the primary saw %s", got)
	}
	if got := fmt.Sprint(header["to-client"], trailer["to-client"],
		trailer[caller.AnsweredKey]); got != "[header] [trailer] []" {
		t.Errorf("the client saw %s", got)
	}
}

func TestForward_MemberListUsesClientAuthority(t *testing.T) {
	primary, standby := startPair(t)
	primary.engine.onMember = func(ctx context.Context) (*pb.MemberListResponse, error) {
		md, _ := metadata.FromIncomingContext(ctx)
		return &pb.MemberListResponse{Members: []*pb.Member{{ClientURLs: md.Get(":authority")}}}, nil
	}
	r, err := pb.NewClusterClient(dial(t, standby.client)).MemberList(soon(t), &pb.MemberListRequest{})
	if err != nil {
		t.Fatal(err)
	}
	if got := r.Members[0].ClientURLs; len(got) != 1 || got[0] != standby.client {
		t.Errorf("got %v, want %s", got, standby.client)
	}
}

func TestForward_Watch(t *testing.T) {
	_, standby := startPair(t)
	watch, err := pb.NewWatchClient(dial(t, standby.client)).Watch(soon(t))
	if err != nil {
		t.Fatal(err)
	}
	for want := int64(1); want <= 3; want++ {
		if r := createWatch(t, watch); r.WatchId != want || r.Header.ClusterId != 11 {
			t.Errorf("got %v, want watch %d", r, want)
		}
	}
	if err := watch.CloseSend(); err != nil {
		t.Fatal(err)
	}
	if r, err := watch.Recv(); err == nil {
		t.Errorf("got %v after the end", r)
	}
}

func TestForward_PropagatesCancellation(t *testing.T) {
	primary, standby := startPair(t)
	ended := make(chan struct{})
	primary.engine.onWatch = func(ws pb.Watch_WatchServer) error {
		if err := ws.Send(&pb.WatchResponse{}); err != nil {
			return err
		}
		<-ws.Context().Done()
		close(ended)
		return ws.Context().Err()
	}
	ctx, cancel := context.WithCancel(soon(t))
	watch, err := pb.NewWatchClient(dial(t, standby.client)).Watch(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := watch.Recv(); err != nil {
		t.Fatal(err)
	}
	cancel()
	select {
	case <-ended:
	case <-soon(t).Done():
		t.Fatal("the primary's stream did not end")
	}
	_, err = watch.Recv()
	wantCode(t, err, codes.Canceled, "")
}

func TestForward_RouteChangeCancelsCallsAndStreams(t *testing.T) {
	primary, standby := startPair(t)
	begun, resume := make(chan struct{}), make(chan struct{})
	defer close(resume)
	primary.engine.onPut = func(context.Context, *engine.Call, *pb.PutRequest) (*pb.PutResponse, error) {
		close(begun)
		<-resume
		return &pb.PutResponse{}, nil
	}
	conn := dial(t, standby.client)
	watch, err := pb.NewWatchClient(conn).Watch(soon(t))
	if err != nil {
		t.Fatal(err)
	}
	createWatch(t, watch)
	result := make(chan error, 1)
	go func() {
		_, err := pb.NewKVClient(conn).Put(soon(t), &pb.PutRequest{Key: []byte("k")})
		result <- err
	}()
	<-begun
	standby.router.to(Route{Why: "electing"})
	wantCode(t, <-result, codes.Unavailable, "not known")
	_, err = watch.Recv()
	wantCode(t, err, codes.Unavailable, forward.ErrRouteEnded.Error())
}

func TestForward_OnlyOneHop(t *testing.T) {
	a, b := startNode(t, "a"), startNode(t, "b")
	a.follow(t, Route{Target: b.peer})
	b.follow(t, Route{Target: a.peer})
	conn := dial(t, a.client)
	_, err := pb.NewKVClient(conn).Range(soon(t), &pb.RangeRequest{Key: []byte("k")})
	wantCode(t, err, codes.Unavailable, errNotPrimary.Error())
	watch, err := pb.NewWatchClient(conn).Watch(soon(t))
	if err != nil {
		t.Fatal(err)
	}
	_, err = watch.Recv()
	wantCode(t, err, codes.Unavailable, errNotPrimary.Error())
}

func TestForward_UnreachablePrimary(t *testing.T) {
	n := startNode(t, "b")
	n.router.to(Route{Target: "127.0.0.1:1"}) // reserved port with no listener
	link, err := n.endpoint.dispatcher.forwarder.Conn("127.0.0.1:1")
	if err != nil {
		t.Fatal(err)
	}
	link.Connect()
	testenv.Until(t, "the connection has failed", func() bool { return link.GetState() == connectivity.TransientFailure })
	conn := dial(t, n.client)
	_, err = pb.NewKVClient(conn).Put(soon(t), &pb.PutRequest{Key: []byte("k")})
	wantCode(t, err, codes.Unavailable, "forwarding to 127.0.0.1:1")
	if strings.Contains(err.Error(), engine.OutcomeUnknown) {
		t.Errorf("what was sent nowhere may have been done: %v", err)
	}
	watch, err := pb.NewWatchClient(conn).Watch(soon(t))
	if err != nil {
		t.Fatal(err)
	}
	_, err = watch.Recv()
	wantCode(t, err, codes.Unavailable, "forwarding to 127.0.0.1:1")
}

func TestForward_KeepsUnimplemented(t *testing.T) {
	_, standby := startPair(t)
	_, err := pb.NewAuthClient(dial(t, standby.client)).AuthStatus(soon(t), &pb.AuthStatusRequest{})
	wantCode(t, err, codes.Unimplemented, "")
}

func TestAskPrimary_UsesNodePermissions(t *testing.T) {
	seen := make(chan caller.Credentials, 1)
	c := startCluster(t, func(o *Options) {
		o.Engine = func(context.Context, engine.Session) (engine.Engine, error) {
			e := newFakeEngine()
			e.onRange = func(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
				select {
				case seen <- caller.CredentialsOf(ctx):
				default:
				}
				return &pb.RangeResponse{Header: &pb.ResponseHeader{Revision: r.Revision}}, nil
			}
			return e, nil
		}
	})
	ask := func() (r *pb.RangeResponse, err error) {
		return c.b.endpoint.AskPrimary(soon(t), &pb.RangeRequest{Key: []byte("k"), Revision: 3})
	}
	testenv.Until(t, "the primary answers", func() bool { // once there is a connection
		r, err := ask()
		return err == nil && r.Header.Revision == 3
	})
	if who := <-seen; !who.Operator {
		t.Errorf("it is asked by %+v", who)
	}
	c.demote(c.a, true)
	if _, err := ask(); status.Code(err) != codes.Unavailable {
		t.Errorf("without a primary: %v", err)
	}
}

// leading is an engine that reports its member as the leader.
type leading struct{ *fakeEngine }

func (leading) Status(context.Context, *pb.StatusRequest) (*pb.StatusResponse, error) {
	return &pb.StatusResponse{Header: &pb.ResponseHeader{Revision: 5}, Leader: 12, DbSize: 77}, nil
}

func TestStatus_StandbyReportsOwnMemberID(t *testing.T) {
	primary := startNode(t, "a", func(o *Options) {
		o.Engine = func(context.Context, engine.Session) (engine.Engine, error) { return leading{newFakeEngine()}, nil }
	})
	primary.lead(t)
	standby := startNode(t, "b", func(o *Options) {
		o.HeaderInfo = func() HeaderInfo { return HeaderInfo{ClusterID: 11, MemberID: 21, RaftTerm: 13} }
		o.Replica = newFakeReplica()
	})
	standby.follow(t, Route{Target: primary.peer, Node: "a"})
	for _, m := range []struct {
		address string
		id      uint64
		size    int64
	}{{primary.client, 12, 77}, {standby.client, 21, 10}} {
		s, err := pb.NewMaintenanceClient(dial(t, m.address)).Status(soon(t), &pb.StatusRequest{})
		if err != nil || s.Header.MemberId != m.id || s.Leader != 12 || s.DbSize != m.size || s.Header.Revision != 5 {
			t.Errorf("member %d: %v, %v", m.id, s, err)
		}
	}
}
