package kineshim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"kineshim/kineshim/caller"
	"kineshim/kineshim/engine"
	"kineshim/kineshim/forward"
	"kineshim/kineshim/waitqueue"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"

	"kineshim/testkit/testenv"
)

func putOp(key string) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key)}}}
}

func rangeOp(serializable bool) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{
		RequestRange: &pb.RangeRequest{Key: []byte("k"), Serializable: serializable}}}
}

func txnOp(r *pb.TxnRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: r}}
}

// callCase is one kind of call.
type callCase struct {
	name string
	call func(context.Context, *grpc.ClientConn) error
	// what is the call's name in the ledger; "" for a read.
	what string
	// survives means that no failover makes it fail, and proved that this is because its outcome can
	// be looked up.
	survives, proved bool
}

func callCases() []callCase {
	txn := func(r *pb.TxnRequest) func(context.Context, *grpc.ClientConn) error {
		return func(ctx context.Context, c *grpc.ClientConn) error {
			_, err := pb.NewKVClient(c).Txn(ctx, r)
			return err
		}
	}
	return []callCase{
		{"range", func(ctx context.Context, c *grpc.ClientConn) error {
			_, err := pb.NewKVClient(c).Range(ctx, &pb.RangeRequest{Key: []byte("k")})
			return err
		}, "", true, false},
		{"put", func(ctx context.Context, c *grpc.ClientConn) error {
			_, err := pb.NewKVClient(c).Put(ctx, &pb.PutRequest{Key: []byte("k")})
			return err
		}, "put k", true, true},
		{"delete", func(ctx context.Context, c *grpc.ClientConn) error {
			_, err := pb.NewKVClient(c).DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte("k")})
			return err
		}, "delete k", true, true},
		{"txn", txn(&pb.TxnRequest{Failure: []*pb.RequestOp{putOp("k")}}), "txn", true, true},
		{"txn within a txn", txn(&pb.TxnRequest{Success: []*pb.RequestOp{
			txnOp(&pb.TxnRequest{Success: []*pb.RequestOp{putOp("k")}})}}), "txn", true, true},
		{"txn that reads", txn(&pb.TxnRequest{Success: []*pb.RequestOp{rangeOp(false)}}), "", true, false},
		{"list of alarms", func(ctx context.Context, c *grpc.ClientConn) error {
			_, err := pb.NewMaintenanceClient(c).Alarm(ctx, &pb.AlarmRequest{Action: pb.AlarmRequest_GET})
			return err
		}, "", true, false},
		{"grant of a new ID", func(ctx context.Context, c *grpc.ClientConn) error {
			_, err := pb.NewLeaseClient(c).LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 5})
			return err
		}, "grant 0", true, false},
		{"grant", func(ctx context.Context, c *grpc.ClientConn) error {
			_, err := pb.NewLeaseClient(c).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: 4, TTL: 5})
			return err
		}, "grant 4", false, false},
		{"revoke", func(ctx context.Context, c *grpc.ClientConn) error {
			_, err := pb.NewLeaseClient(c).LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: 4})
			return err
		}, "revoke", false, false},
		{"compact", func(ctx context.Context, c *grpc.ClientConn) error {
			_, err := pb.NewKVClient(c).Compact(ctx, &pb.CompactionRequest{Revision: 1})
			return err
		}, "compact", false, false},
	}
}

// hangOnce makes the first call block in its engine, applied or not. The channel is closed once it
// blocks.
func (l *ledger) hangOnce(undone bool) <-chan struct{} {
	hangs := make(chan struct{})
	var met atomic.Bool
	l.onCall(func(*ledgerEngine, string) callResult {
		if met.Swap(true) {
			return callResult{}
		}
		return callResult{undone: undone, hangs: true, reached: hangs}
	})
	return hangs
}

// Every kind of call is interrupted: applied or not, from a client of the primary and of the
// standby, and with a primary that stops its engine or stops responding.
func TestRetry_FailoverDuringCall(t *testing.T) {
	for _, s := range callCases() {
		for _, at := range []string{"primary", "standby"} {
			for _, undone := range []bool{false, true} {
				for _, alive := range []bool{true, false} {
					if at == "primary" && !alive {
						continue // its client would be gone too
					}
					t.Run(fmt.Sprintf("%s/%s/undone=%v/alive=%v", s.name, at, undone, alive), func(t *testing.T) {
						t.Parallel()
						failoverDuringACall(t, s, at == "standby", undone, alive)
					})
				}
			}
		}
	}
}

func failoverDuringACall(t *testing.T, s callCase, atStandby, undone, alive bool) {
	c := startCluster(t)
	n := c.a
	if atStandby {
		n = c.b
		// Reads must be at the primary too when it happens.
		c.b.replica.set(func(r *fakeReplica) { r.lacks = s.what == "" })
	}
	if s.proved && n.replica.Position() == 0 {
		t.Fatal("nothing can be proved")
	}
	hangs := c.ledger.hangOnce(undone)
	result := make(chan error, 1)
	go func() { result <- s.call(soon(t), dial(t, n.client)) }()
	within(t, hangs)
	c.failover(c.a, c.b, alive)
	err := within(t, result)
	want := 1
	if undone && !s.survives {
		want = 0
	}
	if s.what == "grant 0" && !undone {
		want = 2
	}
	if got := c.ledger.count(s.what); s.what != "" && got != want {
		t.Errorf("done %d times, want %d: %v", got, want, c.ledger.done)
	}
	if most := c.ledger.maxApplied(); most > 1 {
		t.Errorf("an attempt was done %d times", most)
	}
	unknown := n.endpoint.UnknownOutcomes()
	if s.survives {
		if err != nil || unknown != 0 {
			t.Errorf("%v, %d unknown outcomes", err, unknown)
		}
	} else if wantCode(t, err, codes.Unavailable, engine.OutcomeUnknown); unknown != 1 {
		t.Errorf("%d unknown outcomes, want 1", unknown)
	}
	if asked := c.ledger.again; s.proved != (asked > 0) {
		t.Errorf("asked %d times for an attempt before", asked)
	}
}

func TestRetry_UnknownOutcomeWithoutReplica(t *testing.T) {
	c := startCluster(t)
	c.a.replica.set(func(r *fakeReplica) { r.position = 0 })
	hangs := c.ledger.hangOnce(false)
	result := make(chan error, 1)
	go func() {
		_, err := pb.NewKVClient(dial(t, c.a.client)).Put(soon(t), &pb.PutRequest{Key: []byte("k")})
		result <- err
	}()
	within(t, hangs)
	c.demote(c.a, true)
	wantCode(t, within(t, result), codes.Unavailable, engine.OutcomeUnknown)
	if c.a.endpoint.UnknownOutcomes() != 1 || c.ledger.count("put k") != 1 {
		t.Errorf("%d unknown outcomes, %v", c.a.endpoint.UnknownOutcomes(), c.ledger.done)
	}
}

func TestRetry_WriteBeforeReplicaLoads(t *testing.T) {
	c := startCluster(t)
	c.demote(c.a, true)
	c.b.replica.set(func(r *fakeReplica) { r.position = 0 })
	hangs := c.ledger.hangOnce(false)
	result := make(chan error, 1)
	go func() {
		_, err := pb.NewKVClient(dial(t, c.b.client)).Put(soon(t), &pb.PutRequest{Key: []byte("k")})
		result <- err
	}()
	testenv.Until(t, "the put waits", func() bool {
		return c.b.endpoint.dispatcher.queue.Stats().Requests == 1
	})
	c.b.replica.set(func(r *fakeReplica) { r.position = 10 })
	c.failover(c.a, c.b, true)
	within(t, hangs)
	c.failover(c.b, c.a, true)
	if err := within(t, result); err != nil || c.ledger.again != 1 || c.ledger.count("put k") != 1 {
		t.Errorf("%v; asked %d times, %v", err, c.ledger.again, c.ledger.done)
	}
}

// The engine reports an unknown outcome and continues to serve.
func TestRetry_WaitsUntilAttemptSettles(t *testing.T) {
	for _, at := range []string{"primary", "standby"} {
		t.Run(at, func(t *testing.T) {
			c := startCluster(t, func(o *Options) { o.MaxWait = 300 * time.Millisecond })
			n := c.a
			if at == "standby" {
				n = c.b
			}
			c.ledger.onCall(func(*ledgerEngine, string) callResult {
				return callResult{undone: true, err: engine.InDoubt("lost the answer")}
			})
			_, err := pb.NewKVClient(dial(t, n.client)).Put(soon(t), &pb.PutRequest{Key: []byte("k")})
			wantCode(t, err, codes.Unavailable, "lost the answer; waited ")
			waitedAtLeast(t, err, 300*time.Millisecond)
			wantCode(t, err, codes.Unavailable, engine.OutcomeUnknown)
			if c.ledger.again != 0 || n.endpoint.UnknownOutcomes() != 1 {
				t.Errorf("asked again %d times, %d unknown outcomes", c.ledger.again, n.endpoint.UnknownOutcomes())
			}
		})
	}
}

// The attempt's engine has failed and was replaced.
func TestRetry_NewEngineSettlesLocalAttempt(t *testing.T) {
	c := startCluster(t)
	hangs := c.ledger.hangOnce(false)
	result := make(chan error, 1)
	go func() {
		_, err := pb.NewKVClient(dial(t, c.a.client)).Put(soon(t), &pb.PutRequest{Key: []byte("k")})
		result <- err
	}()
	within(t, hangs)
	c.engage(c.a)
	if err := within(t, result); err != nil || c.ledger.again != 1 || c.ledger.count("put k") != 1 {
		t.Errorf("%v; asked %d times, %v", err, c.ledger.again, c.ledger.done)
	}
}

func TestRetry_SecondFailoverSettlesAttempt(t *testing.T) {
	c := startCluster(t)
	calls, hang := 0, make(chan struct{}, 2)
	c.ledger.onCall(func(*ledgerEngine, string) callResult {
		calls++ // one call at a time
		if calls <= 2 {
			hang <- struct{}{}
			return callResult{hangs: true}
		}
		return callResult{}
	})
	result := make(chan error, 1)
	go func() {
		_, err := pb.NewKVClient(dial(t, c.b.client)).Put(soon(t), &pb.PutRequest{Key: []byte("k")})
		result <- err
	}()
	within(t, hang)
	c.failover(c.a, c.b, true)
	within(t, hang)
	c.failover(c.b, c.a, true)
	if err := within(t, result); err != nil || c.ledger.again != 2 || c.ledger.count("put k") != 1 {
		t.Errorf("%v; asked %d times, %v", err, c.ledger.again, c.ledger.done)
	}
}

// The attempt can have no further effect, but no node serves that could look it up.
func TestRetry_UnknownOutcomeWithoutPrimary(t *testing.T) {
	c := startCluster(t, func(o *Options) { o.MaxWait = 3 * time.Second })
	calls, second := 0, make(chan struct{})
	c.ledger.onCall(func(*ledgerEngine, string) callResult {
		if calls++; calls == 1 {
			return callResult{err: engine.InDoubt("lost the answer")}
		}
		defer close(second)
		c.b.gate.set(func(g *fakeGate) { g.closed = errors.New("closed again") })
		return callResult{undone: true, err: engine.Unavailable("not begun")}
	})
	result := make(chan error, 1)
	go func() {
		_, err := pb.NewKVClient(dial(t, c.b.client)).Put(soon(t), &pb.PutRequest{Key: []byte("k")})
		result <- err
	}()
	testenv.Until(t, "the put was done", func() bool { return c.ledger.count("put k") == 1 })
	c.failover(c.a, c.b, true)
	within(t, second)
	err := within(t, result)
	wantCode(t, err, codes.Unavailable, engine.OutcomeUnknown)
	if c.b.endpoint.UnknownOutcomes() != 1 {
		t.Errorf("%v, %d unknown outcomes", err, c.b.endpoint.UnknownOutcomes())
	}
}

func TestLocal_HoldsResponseUntilGateReopens(t *testing.T) {
	for _, at := range []string{"primary", "standby"} {
		for _, ends := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/ends=%v", at, ends), func(t *testing.T) {
				c := startCluster(t)
				n := c.a
				if at == "standby" {
					n = c.b
				}
				met := make(chan struct{}, 9)
				c.ledger.onCall(func(e *ledgerEngine, _ string) callResult {
					if e.node == "a" {
						c.a.gate.set(func(g *fakeGate) { g.check = errors.New("no contact to a majority") })
					}
					met <- struct{}{}
					return callResult{}
				})
				result := make(chan error, 1)
				go func() {
					_, err := pb.NewKVClient(dial(t, n.client)).Put(soon(t), &pb.PutRequest{Key: []byte("k")})
					result <- err
				}()
				within(t, met)
				select {
				case err := <-result:
					t.Fatalf("answered behind the gate's back: %v", err)
				case <-time.After(50 * time.Millisecond): // nothing to poll for: no response must arrive
				}
				if ends {
					c.failover(c.a, c.b, true)
				} else {
					c.a.gate.set(func(g *fakeGate) { g.check = nil })
				}
				if err := within(t, result); err != nil || c.ledger.count("put k") != 1 || (c.ledger.again == 1) != ends {
					t.Errorf("%v; asked %d times, %v", err, c.ledger.again, c.ledger.done)
				}
			})
		}
	}
}

func TestRetry_AlwaysRetriesReads(t *testing.T) {
	for _, at := range []string{"primary", "standby"} {
		t.Run(at, func(t *testing.T) {
			c := startCluster(t)
			n := c.a
			if at == "standby" {
				n = c.b
				c.b.replica.set(func(r *fakeReplica) { r.lacks = true })
			}
			var calls atomic.Int64
			c.ledger.onCall(func(*ledgerEngine, string) callResult {
				switch calls.Add(1) {
				case 1:
					return callResult{err: engine.Unavailable("not done")}
				case 2:
					return callResult{err: engine.InDoubt("who knows")}
				case 3:
					return callResult{err: errors.New("read unix @->/s: connection reset by peer")}
				}
				return callResult{}
			})
			_, err := pb.NewKVClient(dial(t, n.client)).Range(soon(t), &pb.RangeRequest{Key: []byte("k")})
			if err != nil || calls.Load() != 4 || n.endpoint.UnknownOutcomes() != 0 {
				t.Errorf("%v after %d calls, %d unknown outcomes", err, calls.Load(), n.endpoint.UnknownOutcomes())
			}
		})
	}
}

func TestForward_RejectsOtherEpoch(t *testing.T) {
	c := startCluster(t, func(o *Options) { o.MaxWait = 300 * time.Millisecond })
	c.b.follow(t, Route{Target: c.a.peer, Node: "a", Epoch: 6})
	conn := dial(t, c.b.client)
	_, err := pb.NewKVClient(conn).Put(soon(t), &pb.PutRequest{Key: []byte("k")})
	wantCode(t, err, codes.Unavailable, errOtherEpoch.Error())
	if strings.Contains(err.Error(), engine.OutcomeUnknown) {
		t.Errorf("what was refused may have been done: %v", err)
	}
	_, err = pb.NewKVClient(conn).Range(soon(t), &pb.RangeRequest{Key: []byte("k")})
	wantCode(t, err, codes.Unavailable, errOtherEpoch.Error())
	watch, err := pb.NewWatchClient(dial(t, c.a.peer)).Watch(metadata.AppendToOutgoingContext(soon(t), caller.EpochKey,
		"6"))
	if err != nil {
		t.Fatal(err)
	}
	_, err = watch.Recv()
	wantCode(t, err, codes.Unavailable, errOtherEpoch.Error())
	if len(watch.Trailer().Get(caller.NotDoneKey)) == 0 {
		t.Errorf("a watch was refused with %v", watch.Trailer())
	}
	if len(c.ledger.done) != 0 || c.b.endpoint.UnknownOutcomes() != 0 {
		t.Errorf("done: %v; %d unknown outcomes", c.ledger.done, c.b.endpoint.UnknownOutcomes())
	}
}

func TestRetry_ClientCannotForgeAttempt(t *testing.T) {
	c := startCluster(t)
	ctx := metadata.AppendToOutgoingContext(soon(t), caller.EpochKey, "99", caller.AttemptKey, "5", caller.AttemptKey,
		"1", caller.AttemptKey, "true")
	for _, n := range []*node{c.a, c.b} {
		n.replica.set(func(r *fakeReplica) { r.position = 0 }) // so that the node doesn't create an attempt itself
		_, err := pb.NewKVClient(dial(t, n.client)).Put(ctx, &pb.PutRequest{Key: []byte("k")})
		if err != nil || c.ledger.again != 0 {
			t.Errorf("%v, asked %d times", err, c.ledger.again)
		}
	}
}

// The standby loses its route for longer than forward.RouteGrace while the primary has one of its writes.
func TestForward_WriteSurvivesPrimaryStall(t *testing.T) {
	named := func(name string) callCase {
		all := callCases()
		return all[slices.IndexFunc(all, func(s callCase) bool { return s.name == name })]
	}
	put, revoke := named("put"), named("revoke")
	// begin returns when the primary has the call and the route is lost. resume lets it respond.
	begin := func(t *testing.T, c *cluster, s callCase) (result <-chan error, resume func()) {
		// Otherwise the write would already count as waiting, for the connection.
		testenv.Until(t, "the nodes are connected",
			func() bool { return c.b.endpoint.dispatcher.forwarder.Reachable(c.a.peer) })
		begun, answered := make(chan struct{}), make(chan error, 1)
		stalled, resume := context.WithCancel(t.Context())
		c.ledger.onCall(func(e *ledgerEngine, _ string) callResult {
			if e.node == "a" {
				close(begun)
				<-stalled.Done()
			}
			return callResult{}
		})
		go func() { answered <- s.call(soon(t), dial(t, c.b.client)) }()
		within(t, begun)
		c.b.router.to(Route{Why: "the primary is silent"})
		return answered, resume
	}
	// stall calls begin, and returns when the call waits at the standby.
	stall := func(t *testing.T, c *cluster, s callCase) (result <-chan error, resume func()) {
		result, resume = begin(t, c, s)
		testenv.Until(t, "the call waits", func() bool { return c.b.endpoint.Waiting() == 1 })
		return result, resume
	}
	expect := func(t *testing.T, c *cluster, lookups int, unknown uint64) {
		t.Helper()
		if b := c.b.endpoint; c.ledger.again != lookups || b.UnknownOutcomes() != unknown || b.Waiting() != 0 {
			t.Errorf("looked up %d times, %d unknown outcomes, %d still wait", c.ledger.again, b.UnknownOutcomes(), b.Waiting())
		}
	}
	for _, s := range []struct {
		name     string
		call     callCase
		position int64
	}{
		{name: "a put with a replica", call: put, position: 10},
		{name: "a put without a replica", call: put},
		{name: "a revocation, which can't be looked up", call: revoke, position: 10},
	} {
		t.Run("it stays the primary, "+s.name, func(t *testing.T) {
			c := startCluster(t)
			c.b.replica.set(func(r *fakeReplica) { r.position = s.position })
			result, resume := stall(t, c, s.call)
			c.direct(c.a, c.b)
			resume()
			if err := within(t, result); err != nil || c.ledger.count(s.call.what) != 1 {
				t.Errorf("%v; %v", err, c.ledger.done)
			}
			expect(t, c, 0, 0)
		})
	}
	t.Run("it is replaced", func(t *testing.T) {
		c := startCluster(t)
		result, _ := stall(t, c, put)
		c.failover(c.a, c.b, false)
		if err := within(t, result); err != nil || c.ledger.count("put k") != 1 {
			t.Errorf("%v; %v", err, c.ledger.done)
		}
		expect(t, c, 1, 0)
	})
	t.Run("no primary before the timeout", func(t *testing.T) {
		const maxWait = 5 * forward.RouteGrace
		c := startCluster(t, func(o *Options) { o.MaxWait = maxWait })
		result, _ := stall(t, c, put)
		err := within(t, result)
		wantCode(t, err, codes.Unavailable, engine.OutcomeUnknown)
		waitedAtLeast(t, err, maxWait)
		expect(t, c, 0, 1)
	})
	t.Run("the wait queue is full", func(t *testing.T) {
		c := startCluster(t)
		queue := &c.b.endpoint.dispatcher.queue
		// With its tag and length, this value takes exactly the queue's capacity.
		huge := queue.NewTicket(&pb.PutRequest{Value: make([]byte, waitqueue.MaxBytes-5)})
		if err := queue.Wait(t.Context(), &huge, func(waitqueue.Destination) bool { return true }); err != nil {
			t.Fatal(err)
		}
		result, _ := begin(t, c, put)
		wantCode(t, within(t, result), codes.Unavailable, waitqueue.ErrFull.Error()+engine.OutcomeUnknown)
		queue.Leave(&huge)
		expect(t, c, 0, 1)
	})
	t.Run("the standby stops", func(t *testing.T) {
		c := startCluster(t)
		result, _ := stall(t, c, put)
		if err := c.b.endpoint.Close(); err != nil {
			t.Fatal(err)
		}
		wantCode(t, within(t, result), codes.Unavailable, engine.ErrStopped.Error()+engine.OutcomeUnknown)
		expect(t, c, 0, 1)
	})
}
