package kineshim

import (
	"context"
	"io"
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

	"kineshim/internal/testenv"
)

const responseBytes = 1 << 20

// largeStore is a primary with a small budget that returns a megabyte for each read.
type largeStore struct {
	*node
	answers *membudget.Budget
	peak    atomic.Int64 // bytes of responses in memory
	ask     bool         // the engine calls Await
}

func startLargeStore(t *testing.T, most int64, stall time.Duration) *largeStore {
	s := &largeStore{node: startPrimary(t, "a"), ask: true}
	s.answers = s.endpoint.budget
	*s.answers = *membudget.New(most, stall)
	s.engine.onRange = func(ctx context.Context, _ *pb.RangeRequest) (*pb.RangeResponse, error) {
		if s.ask {
			if err := membudget.Await(ctx); err != nil {
				return nil, err
			}
		}
		usage := s.answers.Usage()
		s.peak.Store(max(s.peak.Load(), usage.Unread+int64(usage.Building)*responseBytes))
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
			if limit := int64(most + membudget.MaxBuilding*(responseBytes+100)); asks && s.peak.Load() > limit {
				t.Errorf("%d bytes in memory, at most %d should be", s.peak.Load(), limit)
			}
		})
	}
}

// A client that doesn't read its responses can't make the node hold more than its share, and others
// are served. Its further reads fail with a retryable code.
func TestLargeResponses_StalledClientDoesNotBlockOthers(t *testing.T) {
	s := startLargeStore(t, 8*responseBytes, time.Second)
	bad, good := s.connect(t), s.connect(t)
	ctx, leave := context.WithCancel(t.Context())
	defer leave()
	for range 2 {
		silent(ctx, t, bad)
	}
	testenv.Until(t, "two answers wait", func() bool { return s.answers.Usage().Unread > 2*responseBytes })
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
		return s.answers.Usage().Unread == 0
	})
	if err := listAll(t, bad); err != nil {
		t.Errorf("when it reads again: %v", err)
	}
	if usage := s.answers.Usage(); usage.Building != 0 || usage.Queued != 0 || usage.Unadmitted != 0 {
		t.Errorf("still in use: %+v", usage)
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
	if unread := answers.Usage().Unread; unread < bytes {
		t.Errorf("%d bytes are counted while the client doesn't read, want %d", unread, bytes)
	}
	if _, err := io.Copy(io.Discard, answer.Body); err != nil {
		t.Fatal(err)
	}
	testenv.Until(t, "nothing is counted when it has", func() bool { return answers.Usage().Unread == 0 })
}
