package kineshim

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kineshim/kineshim/engine"
	"kineshim/kineshim/membudget"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"kineshim/testkit/testenv"
)

const responseBytes = 1 << 20

// largeStore is a primary with a small budget that returns a megabyte for each read.
type largeStore struct {
	*node
	answers *membudget.Budget
	peak    atomic.Int64 // bytes of responses in memory
	ask     bool         // the engine calls Claim
}

func startLargeStore(t *testing.T, most int64, stall time.Duration) *largeStore {
	s := &largeStore{node: startPrimary(t, "a"), ask: true}
	s.answers = s.endpoint.budget
	*s.answers = *membudget.New(most, most, stall)
	s.engine.onRange = func(ctx context.Context, _ *pb.RangeRequest) (*pb.RangeResponse, error) {
		if s.ask {
			if err := membudget.Claim(ctx, responseBytes); err != nil {
				return nil, err
			}
		}
		s.peak.Store(max(s.peak.Load(), s.answers.Usage().Held))
		return &pb.RangeResponse{Header: &pb.ResponseHeader{},
			Kvs: []*mvccpb.KeyValue{{Value: make([]byte, responseBytes)}}}, nil
	}
	return s
}

// connect returns a connection with a small receive window.
func (s *largeStore) connect(t *testing.T) *grpc.ClientConn {
	t.Helper()
	conn, err := grpc.NewClient(s.client, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithStaticStreamWindowSize(65535))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}

func listAll(t *testing.T, conn *grpc.ClientConn) error {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	_, err := pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: []byte("a"), RangeEnd: []byte("b")})
	return err
}

// silent sends a request and never reads the response.
func silent(ctx context.Context, t *testing.T, conn *grpc.ClientConn) {
	t.Helper()
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, engine.RangeMethod)
	if err == nil {
		err = stream.SendMsg(&pb.RangeRequest{Key: []byte("a"), RangeEnd: []byte("b")})
	}
	if err != nil {
		t.Fatal(err)
	}
}

// Many clients that list everything at the same time are all served in turn.
func TestLargeResponses_WaitForBudget(t *testing.T) {
	for name, asks := range map[string]bool{"the engine asks": true, "the engine does not ask": false} {
		t.Run(name, func(t *testing.T) {
			const clients, most = 100, 4 * responseBytes
			s := startLargeStore(t, most, time.Minute)
			s.ask = asks
			var running sync.WaitGroup
			errs := make([]error, clients)
			for i := range clients {
				conn := s.connect(t)
				running.Go(func() { errs[i] = listAll(t, conn) })
			}
			running.Wait()
			refused := 0
			for _, err := range errs {
				if err != nil && (asks || status.Code(err) != codes.Unavailable) {
					t.Fatal(err)
				}
				if err != nil {
					refused++
				}
			}
			t.Logf("at most %d bytes in memory, %d refused", s.peak.Load(), refused)
			if limit := int64(most + 4*100); asks && s.peak.Load() > limit {
				t.Errorf("%d bytes in memory, at most %d should be", s.peak.Load(), limit)
			}
		})
	}
}

// A client that doesn't read its responses can't make the node hold more than its share, and others
// are served. Its further reads fail with a retryable code.
func TestLargeResponses_StalledClientDoesNotBlockOthers(t *testing.T) {
	s := startLargeStore(t, 16*responseBytes, time.Second)
	bad, good := s.connect(t), s.connect(t)
	ctx, leave := context.WithCancel(t.Context())
	defer leave()
	for range 2 {
		silent(ctx, t, bad)
	}
	testenv.Until(t, "two answers wait", func() bool { return s.answers.Usage().Held > 2*responseBytes })
	for range 20 {
		if err := listAll(t, good); err != nil {
			t.Fatalf("active client: %v", err)
		}
	}
	if err := listAll(t, bad); status.Code(err) != codes.Unavailable {
		t.Errorf("third read of the stalled client: %v", err)
	}
	leave()
	testenv.Until(t, "nothing is counted when it has gone", func() bool {
		runtime.GC() // for what gRPC has dropped without returning it
		return s.answers.Usage().Held == 0
	})
	if err := listAll(t, bad); err != nil {
		t.Errorf("when it reads again: %v", err)
	}
	if usage := s.answers.Usage(); usage.Building != 0 || usage.Queued != 0 || usage.Unadmitted != 0 {
		t.Errorf("still in use: %+v", usage)
	}
}

func TestLargeResponses_StalledClientsAreDisconnectedWhenOthersWait(t *testing.T) {
	const stall = 300 * time.Millisecond
	s := startLargeStore(t, 3*responseBytes, stall)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s.client = ln.Addr().String()
	server := grpc.NewServer(s.endpoint.ClientServerOptions()...)
	s.endpoint.Register(server)
	defer server.Stop()
	var evicted atomic.Int64
	go server.Serve(membudget.Listener(ln, func(net.Addr) { evicted.Add(1) }))
	for range 2 {
		silent(t.Context(), t, s.connect(t))
	}
	testenv.Until(t, "two answers wait", func() bool { return s.answers.Usage().Held > 2*responseBytes })
	time.Sleep(2 * stall)
	if n := evicted.Load(); n > 0 {
		t.Fatalf("%d connections were closed while nobody waited", n)
	}
	good := s.connect(t)
	testenv.Until(t, "another client is served", func() bool { return listAll(t, good) == nil })
	if evicted.Load() == 0 {
		t.Error("the memory was released, but no connection was closed")
	}
}

// gRPC releases a JSON response long before its client has read it.
func TestLargeResponses_JSONCountsUntilRead(t *testing.T) {
	const bytes = 16 * responseBytes // more than the sockets' buffers hold
	n := startPrimary(t, "a")
	n.engine.onRange = func(context.Context, *pb.RangeRequest) (*pb.RangeResponse, error) {
		return &pb.RangeResponse{Header: &pb.ResponseHeader{}, Kvs: []*mvccpb.KeyValue{{Value: make([]byte, bytes)}}}, nil
	}
	answers := n.endpoint.budget
	answer := post(t, n, "/v3/kv/range", `{"key":"`+base64Of("a")+`","range_end":"`+base64Of("b")+`"}`, nil)
	defer answer.Body.Close()
	if unread := answers.Usage().Held; unread < bytes {
		t.Errorf("%d bytes are counted while the client doesn't read, want %d", unread, bytes)
	}
	if _, err := io.Copy(io.Discard, answer.Body); err != nil {
		t.Fatal(err)
	}
	testenv.Until(t, "nothing is counted when it has", func() bool { return answers.Usage().Held == 0 })
}

// A standby and the JSON gateway hold a response that another server has built. That server must not
// build it before they have the memory, or if they never will.
func TestLargeResponses_RelaysReserveFirst(t *testing.T) {
	const most = 40 * responseBytes
	primary, standby := startPair(t)
	budget := standby.endpoint.budget
	*budget = *membudget.New(most, most, time.Minute)
	var heldWhenBuilt atomic.Int64
	primary.engine.onRange = func(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
		if err := membudget.Claim(ctx, r.Limit); err != nil {
			return nil, err
		}
		heldWhenBuilt.Store(budget.Usage().Held)
		return &pb.RangeResponse{Header: &pb.ResponseHeader{}, Kvs: []*mvccpb.KeyValue{{Value: make([]byte, r.Limit)}}}, nil
	}
	kv := pb.NewKVClient(dial(t, standby.client))
	overGRPC := func(size int64) (served bool) {
		got, err := kv.Range(soon(t), &pb.RangeRequest{Key: []byte("a"), Limit: size}, grpc.MaxCallRecvMsgSize(2*most))
		if err != nil {
			wantCode(t, err, codes.ResourceExhausted, "request fewer keys")
		}
		return err == nil && int64(len(got.Kvs[0].Value)) == size
	}
	overJSON := func(size int64) (served bool) {
		answer := post(t, standby, "/v3/kv/range", fmt.Sprintf(`{"key":"YQ==","limit":%d}`, size), nil)
		defer answer.Body.Close()
		n, err := io.Copy(io.Discard, answer.Body)
		if err != nil || answer.StatusCode != http.StatusOK && answer.StatusCode != http.StatusTooManyRequests {
			t.Fatalf("%s, %v", answer.Status, err)
		}
		return n > size
	}
	for _, c := range []struct {
		read       func(int64) bool
		size, held int64 // held is 0 if the read must be refused
	}{
		{overGRPC, most, most}, {overGRPC, most + 1, 0}, {overJSON, most / 8, most / 2}, {overJSON, most / 2, 0},
	} {
		heldWhenBuilt.Store(0)
		served, held := c.read(c.size), heldWhenBuilt.Load()
		if served != (c.held > 0) || held < c.held || !served && held > 0 {
			t.Errorf("%d bytes: served is %v, with %d bytes reserved; want %d", c.size, served, held, c.held)
		}
		testenv.Until(t, "nothing is counted afterwards", func() bool {
			return budget.Usage() == membudget.Usage{} && primary.endpoint.budget.Usage() == membudget.Usage{}
		})
	}
}
