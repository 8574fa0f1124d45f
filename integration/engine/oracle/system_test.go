package oracle

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"sort"
	"time"

	"kineshim/kineshim/engine"
	"kineshim/kineshim/kine"
	"kineshim/kineshim/native"
	"kineshim/testkit/enginehost"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// callTimeout is the timeout of one operation: a longer one is hanging.
const callTimeout = 20 * time.Second

// system is an endpoint with an empty store, etcd's or ours. It is for a single goroutine.
type system struct {
	name    string
	conn    *grpc.ClientConn
	kv      pb.KVClient
	lease   pb.LeaseClient
	watch   pb.WatchClient
	restart func(hard bool) error
	close   func() error
	// numbers translates revisions; nil means that they equal the reference's.
	numbers *numbers
	// chosen are the lease IDs that the endpoint chose, by the sequence's names for them.
	chosen map[Lease]int64
	// names are the sequence's names for all lease IDs that the endpoint has ever chosen.
	names map[int64]Lease
}

func dial(name, address string, restart func(hard bool) error, closeServer func() error) (*system, error) {
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32), grpc.MaxCallSendMsgSize(math.MaxInt32)))
	if err != nil {
		return nil, errors.Join(err, closeServer())
	}
	return &system{
		name: name, conn: conn, kv: pb.NewKVClient(conn), lease: pb.NewLeaseClient(conn), watch: pb.NewWatchClient(conn),
		restart: restart, close: func() error { return errors.Join(conn.Close(), closeServer()) },
		chosen: map[Lease]int64{}, names: map[int64]Lease{},
	}, nil
}

// etcdName is the name of systems that are etcd.
const etcdName = "etcd"

// newEtcd starts an etcd.
func newEtcd() (*system, error) {
	e, err := startEtcd()
	if err != nil {
		return nil, err
	}
	return dial(etcdName, e.address(), func(bool) error { return e.restart() }, e.close)
}

// engines are ours.
var engines = map[string]engine.Factory{"native": native.Factory(native.Config{}), "kine": kine.Start}

// newEngine opens one of our endpoints, on an empty database or, with virgin, on one that no engine
// has ever used.
func newEngine(farm *enginehost.Farm, name string, virgin bool) (*system, error) {
	host, err := farm.Start(engines[name], virgin)
	if err != nil {
		return nil, err
	}
	restart := func(hard bool) error { return farm.Restart(host, hard) }
	return dial(name, "passthrough:///"+host.Address(), restart, func() error { return farm.End(host) })
}

// outcome is an operation's response or error.
type outcome struct {
	answer proto.Message
	err    error
}

func (o outcome) String() string {
	if o.err == nil {
		return short(fmt.Sprint(o.answer))
	}
	s := status.Convert(o.err)
	return fmt.Sprintf("error %v: %s", s.Code(), s.Message())
}

// maxShown limits the printed length of a response.
const maxShown = 4000

func short(s string) string {
	if len(s) <= maxShown {
		return s
	}
	return fmt.Sprintf("%s… (%d bytes)", s[:maxShown], len(s))
}

// equal reports whether two normalized outcomes are the same.
func (o outcome) equal(other outcome) bool {
	if o.err != nil || other.err != nil {
		a, b := status.Convert(o.err), status.Convert(other.err)
		return a.Code() == b.Code() && a.Message() == b.Message()
	}
	return proto.Equal(o.answer, other.answer)
}

// call sends a request to this system.
func call[Q, R any](s *system, method func(context.Context, Q, ...grpc.CallOption) (R, error), request Q) (R, error) {
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	return method(ctx, request)
}

// unary prepares a call whose outcome may be anything.
func unary[Q any, R proto.Message](
	s *system, method func(context.Context, Q, ...grpc.CallOption) (R, error), request Q,
) func() outcome {
	return func() outcome {
		answer, err := call(s, method, request)
		return outcome{answer, err}
	}
}

// rangeStream calls RangeStream, and merges the parts of the response as etcd's API specifies.
func (s *system) rangeStream(ctx context.Context, r *pb.RangeRequest, o ...grpc.CallOption) (*pb.RangeResponse, error) {
	stream, err := s.kv.RangeStream(ctx, r, o...)
	if err != nil {
		return nil, err
	}
	whole := new(pb.RangeResponse)
	for {
		part, err := stream.Recv()
		if err == io.EOF {
			return whole, nil
		}
		if err != nil {
			return nil, err
		}
		proto.Merge(whole, part.RangeResponse)
	}
}

// keepAlive renews a lease once.
func (s *system) keepAlive(id int64) outcome {
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	stream, err := s.lease.LeaseKeepAlive(ctx)
	if err != nil {
		return outcome{err: err}
	}
	if err := stream.Send(&pb.LeaseKeepAliveRequest{ID: id}); err != nil {
		return outcome{err: err}
	}
	answer, err := stream.Recv()
	return outcome{answer, err}
}

// revision returns the current one.
func (s *system) revision() (int64, error) {
	answer, err := call(s, s.kv.Range, &pb.RangeRequest{Key: []byte("no such key"), Limit: 1})
	if err != nil {
		return 0, fmt.Errorf("%s: current revision: %w", s.name, err)
	}
	return answer.Header.Revision, nil
}

// numbers translates revisions of an endpoint that skips some, as kine does when an insert fails.
type numbers struct {
	ref, own []int64 // the revisions of writes, both ascending
}

// add records that a write got these revisions.
func (n *numbers) add(ref, own int64) {
	if last := len(n.ref) - 1; last >= 0 && n.ref[last] >= ref {
		return
	}
	n.ref, n.own = append(n.ref, ref), append(n.own, own)
}

// toRef returns the reference's revision with the state that this system had at own.
func (n *numbers) toRef(own int64) int64 {
	if n == nil || own == 0 {
		return own
	}
	i := sort.Search(len(n.own), func(i int) bool { return n.own[i] > own }) - 1
	if i < 0 {
		return own - n.own[0] + n.ref[0]
	}
	return n.ref[i]
}

// fromRef does the opposite; a future revision stays one.
func (n *numbers) fromRef(ref int64) int64 {
	if n == nil || ref == 0 {
		return ref
	}
	i := sort.Search(len(n.ref), func(i int) bool { return n.ref[i] > ref }) - 1
	if i < 0 {
		return ref - n.ref[0] + n.own[0]
	}
	return n.own[i] + ref - n.ref[i]
}

// id returns this system's ID for a sequence's lease.
func (s *system) id(l Lease) int64 {
	if l > chosenByServer {
		return int64(l)
	}
	if id, ok := s.chosen[l]; ok {
		return id
	}
	return 1<<40 - int64(l) // never granted
}

// leaseOf does the opposite.
func (s *system) leaseOf(id int64) int64 {
	if l, ok := s.names[id]; ok {
		return int64(l)
	}
	return id
}
