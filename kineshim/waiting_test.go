package kineshim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kineshim/kineshim/caller"
	"kineshim/kineshim/engine"
	"kineshim/kineshim/waitqueue"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"kineshim/testkit/testenv"
)

const putMethod = "/etcdserverpb.KV/Put"

// offline is a node without servers, for tests in a synctest bubble.
type offline struct {
	*Endpoint
	gate   *fakeGate
	router *fakeRouter
	ledger *ledger
}

func newOffline(t *testing.T, change ...func(*Options)) *offline {
	t.Helper()
	o := &offline{gate: newFakeGate(), router: &fakeRouter{}, ledger: newLedger()}
	o.router.to(Route{Why: "electing"})
	options := Options{Node: "a", Gate: o.gate, Router: o.router, Log: testLog(t),
		Engine: func(context.Context, engine.Session) (engine.Engine, error) {
			return &ledgerEngine{fakeEngine: newFakeEngine(), l: o.ledger, node: "a", closed: make(chan struct{})}, nil
		}}
	for _, f := range change {
		f(&options)
	}
	var err error
	if o.Endpoint, err = New(options); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { o.Close() })
	return o
}

// lead makes the node serve.
func (o *offline) lead(t *testing.T) {
	t.Helper()
	if err := o.StartEngine(t.Context(), engine.Session{Epoch: 7, Generation: 3}); err != nil {
		t.Fatal(err)
	}
	o.router.to(Route{Local: true})
}

// put sends a put as a client.
func (o *offline) put(ctx context.Context, r *pb.PutRequest) error {
	info := &grpc.UnaryServerInfo{FullMethod: putMethod}
	_, err := o.interceptUnary(fromClients)(ctx, r, info, nil)
	return err
}

func TestWait_TimesOutWithReason(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOffline(t)
		begun := time.Now()
		err := o.put(t.Context(), &pb.PutRequest{Key: []byte("k")})
		wantCode(t, err, codes.Unavailable, "electing; waited 10s for a primary")
		if took := time.Since(begun); took != DefaultMaxWait || !engine.NotDone(err) {
			t.Errorf("refused after %v: %v", took, err)
		}
	})
}

func TestWait_HonorsDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOffline(t)
		begun := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		wantCode(t, o.put(ctx, &pb.PutRequest{Key: []byte("k")}), codes.DeadlineExceeded, "")
		if took := time.Since(begun); took != 3*time.Second {
			t.Errorf("refused after %v", took)
		}
		gone, leave := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, leave)
		wantCode(t, o.put(gone, &pb.PutRequest{Key: []byte("k")}), codes.Canceled, "")
	})
}

func TestClose_RejectsWaitingCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOffline(t)
		result := make(chan error, 1)
		go func() { result <- o.put(t.Context(), &pb.PutRequest{Key: []byte("k")}) }()
		synctest.Wait()
		if err := o.Close(); err != nil {
			t.Error(err)
		}
		wantCode(t, <-result, codes.Unavailable, engine.ErrStopped.Error())
		wantCode(t, o.put(t.Context(), &pb.PutRequest{Key: []byte("k")}), codes.Unavailable, engine.ErrStopped.Error())
	})
}

// Whatever keeps a call from starting, the call starts within one poll after the obstacle is gone.
func TestWait_ResumesWithinOnePoll(t *testing.T) {
	closed := func(err error) func(*fakeGate) { return func(g *fakeGate) { g.closed = err } }
	for _, c := range []struct {
		name       string
		from, till func(*testing.T, *offline)
	}{
		{"no route", func(_ *testing.T, o *offline) {
			o.router.to(Route{Why: "starting"})
		}, func(_ *testing.T, o *offline) { o.router.to(Route{Local: true}) }},
		{"a closed gate", func(_ *testing.T, o *offline) {
			o.gate.set(closed(errors.New("no lease")))
		}, func(_ *testing.T, o *offline) { o.gate.set(closed(nil)) }},
		{"no engine", func(_ *testing.T, o *offline) { o.StopEngine() }, func(t *testing.T, o *offline) { o.lead(t) }},
		{"another session", func(_ *testing.T, o *offline) { o.gate.set(func(g *fakeGate) { g.token.Generation++ }) },
			func(_ *testing.T, o *offline) { o.gate.set(func(g *fakeGate) { g.token.Generation-- }) }},
		{"an engine that ends", func(_ *testing.T, o *offline) {
			o.ledger.onCall(func(*ledgerEngine, string) callResult {
				return callResult{undone: true, err: engine.Unavailable("ending")}
			})
		}, func(t *testing.T, o *offline) {
			o.StopEngine()
			o.ledger.onCall(nil)
			o.lead(t)
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := newOffline(t)
				o.lead(t)
				c.from(t, o)
				result := make(chan error, 1)
				go func() { result <- o.put(t.Context(), &pb.PutRequest{Key: []byte("k")}) }()
				time.Sleep(time.Second)
				synctest.Wait()
				select {
				case err := <-result:
					t.Fatalf("answered too early: %v", err)
				default:
				}
				c.till(t, o)
				begun := time.Now()
				if err := <-result; err != nil || o.ledger.count("put k") != 1 {
					t.Errorf("%v, done %v", err, o.ledger.done)
				}
				if took := time.Since(begun); took > waitqueue.PollInterval {
					t.Errorf("answered after %v", took)
				}
			})
		})
	}
}

// The polling goroutine exits after the last wait.
func TestWait_PollingStopsWhenIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOffline(t, func(o *Options) { o.MaxWait = time.Second })
		for range 3 {
			_ = o.put(t.Context(), &pb.PutRequest{Key: []byte("k")})
		}
		time.Sleep(2 * waitqueue.PollInterval)
		synctest.Wait()
		if stats := o.dispatcher.queue.Stats(); stats != (waitqueue.Stats{}) {
			t.Errorf("the queue is not idle: %+v", stats)
		}
	})
}

// crowd starts waiting calls, and returns their results.
func (o *offline) crowd(ctx context.Context, n int, value []byte) <-chan error {
	results := make(chan error, n)
	var begun sync.WaitGroup
	for i := range n {
		begun.Add(1)
		go func() {
			begun.Done()
			results <- o.put(ctx, &pb.PutRequest{Key: fmt.Append(nil, i), Value: value})
		}()
	}
	begun.Wait()
	return results
}

func (o *offline) waiting() int {
	return o.dispatcher.queue.Stats().Blocked
}

func TestWait_CallsShareOnePoller(t *testing.T) {
	const n = 8000
	o := newOffline(t, func(o *Options) { o.MaxWait = time.Minute })
	before := runtime.NumGoroutine()
	results := o.crowd(t.Context(), n, nil)
	testenv.Until(t, "all wait", func() bool { return o.waiting() == n })
	if more := runtime.NumGoroutine() - before - n; more > 5 {
		t.Errorf("%d goroutines besides those of the requests", more)
	}
	begun := time.Now()
	o.lead(t)
	for range n {
		if err := within(t, results); err != nil {
			t.Fatal(err)
		}
	}
	t.Logf("%d requests answered %v after the primary was there", n, time.Since(begun))
	if took := time.Since(begun); took > 5*time.Second {
		t.Errorf("all answered after %v", took)
	}
	if len(o.ledger.done) != n {
		t.Errorf("%d puts were done", len(o.ledger.done))
	}
}

// At most a quarter of what the engine accepts is retried at once.
func TestWait_LimitsConcurrentRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOffline(t)
		results := o.crowd(t.Context(), 3000, nil)
		synctest.Wait()
		var inside atomic.Int64
		resume := make(chan struct{})
		o.ledger.onCall(func(*ledgerEngine, string) callResult {
			inside.Add(1)
			<-resume
			return callResult{}
		})
		o.lead(t)
		time.Sleep(time.Second)
		synctest.Wait()
		if inside.Load() != 1024 {
			t.Errorf("%d requests are in the engine at once", inside.Load())
		}
		close(resume)
		for range 3000 {
			if err := <-results; err != nil {
				t.Error(err)
			}
		}
	})
}

func TestWait_LimitsQueue(t *testing.T) {
	for _, c := range []struct {
		name  string
		n     int
		value []byte
	}{
		{"in number", waitqueue.MaxRequests, nil},
		{"in bytes", waitqueue.MaxBytes / (3 << 19),
			make([]byte, 3<<19)}, // a shared value, so they take less memory than is counted
	} {
		t.Run(c.name, func(t *testing.T) {
			o := newOffline(t, func(o *Options) { o.MaxWait = time.Minute })
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			results := o.crowd(ctx, c.n, c.value)
			testenv.Until(t, "all wait", func() bool { return o.waiting() == c.n })
			begun := time.Now()
			err := o.put(ctx, &pb.PutRequest{Key: []byte("one too many"), Value: make([]byte, 3<<19)})
			wantCode(t, err, codes.Unavailable, waitqueue.ErrFull.Error())
			if took := time.Since(begun); took > time.Second || !engine.NotDone(err) {
				t.Errorf("refused after %v: %v", took, err)
			}
			cancel()
			for range c.n {
				wantCode(t, within(t, results), codes.Canceled, "")
			}
			if o.dispatcher.queue.Stats().Requests != 0 || o.dispatcher.queue.Stats().Bytes != 0 {
				t.Errorf("%d calls, %d bytes are still counted", o.dispatcher.queue.Stats().Requests,
					o.dispatcher.queue.Stats().Bytes)
			}
		})
	}
}

// The gate is open, but the engine rejects everything.
func TestWait_NoRetryStorm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n = 500
		o := newOffline(t)
		o.lead(t)
		var asked atomic.Int64
		o.ledger.onCall(func(*ledgerEngine, string) callResult {
			asked.Add(1)
			return callResult{undone: true, err: engine.Unavailable("not now")}
		})
		results := o.crowd(t.Context(), n, nil)
		time.Sleep(time.Second)
		synctest.Wait()
		if most := int64(2*n + time.Second/waitqueue.PollInterval); asked.Load() > most {
			t.Errorf("%d refused calls asked %d times in a second, want at most %d", n, asked.Load(), most)
		}
		o.ledger.onCall(nil)
		begun := time.Now()
		for range n {
			if err := <-results; err != nil {
				t.Error(err)
			}
		}
		if took := time.Since(begun); took > 2*waitqueue.PollInterval {
			t.Errorf("the last was answered after %v", took)
		}
	})
}

// The engine accepts only a few calls at once.
func TestWait_RetriesOverloadedEngine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOffline(t)
		results := o.crowd(t.Context(), 300, nil)
		synctest.Wait()
		var inside atomic.Int64
		o.ledger.onCall(func(*ledgerEngine, string) callResult {
			defer inside.Add(-1)
			if inside.Add(1) > 20 {
				return callResult{undone: true, err: engine.ErrTooManyRequests}
			}
			time.Sleep(time.Millisecond)
			return callResult{}
		})
		o.lead(t)
		for range 300 {
			if err := <-results; err != nil {
				t.Fatal(err)
			}
		}
		// A call that hasn't waited gets the error.
		o.ledger.onCall(func(*ledgerEngine, string) callResult {
			return callResult{undone: true, err: engine.ErrTooManyRequests}
		})
		wantCode(t, o.put(t.Context(), &pb.PutRequest{Key: []byte("k")}), codes.ResourceExhausted, "too many")
	})
}

// Random, seeded changes to everything that admits calls, with clients that give up. No write may
// be applied twice or acknowledged without being applied, and no call may be lost.
func TestWait_RandomChanges(t *testing.T) {
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	synctest.Test(t, func(t *testing.T) {
		random := rand.New(rand.NewPCG(seed, 0))
		replica := newFakeReplica()
		o := newOffline(t, func(o *Options) { o.Replica = replica })
		var mu sync.Mutex // guards mid
		mid := rand.New(rand.NewPCG(seed, 1))
		o.ledger.onCall(func(*ledgerEngine, string) callResult { // a call takes some time, and may outlast its engine
			mu.Lock()
			took, undone := time.Duration(mid.IntN(3000))*time.Microsecond, mid.IntN(10) == 0
			mu.Unlock()
			time.Sleep(took)
			if undone {
				return callResult{undone: true, err: engine.Unavailable("not begun")}
			}
			return callResult{}
		})
		o.lead(t)
		stop := make(chan struct{})
		var clients sync.WaitGroup
		var answered atomic.Int64
		for i := range 50 {
			timeout := time.Duration(1+random.IntN(2000)) * time.Millisecond
			clients.Go(func() {
				for n := 0; ; n++ {
					select {
					case <-stop:
						return
					default:
					}
					key := fmt.Sprint(i, "-", n)
					ctx, cancel := context.WithTimeout(t.Context(), timeout)
					err := o.put(ctx, &pb.PutRequest{Key: []byte(key)})
					cancel()
					times := o.ledger.count("put " + key)
					if err == nil {
						answered.Add(1)
					}
					if err == nil && times != 1 || times > 1 || engine.NotDone(err) && times > 0 {
						t.Errorf("put %s: %v, done %d times", key, err, times)
					}
					time.Sleep(time.Millisecond)
				}
			})
		}
		generation := uint64(3)
		for range 300 {
			time.Sleep(time.Duration(random.IntN(20_000)) * time.Microsecond)
			switch random.IntN(5) {
			case 0:
				o.gate.set(func(g *fakeGate) { g.closed = errors.New("closed") })
			case 1:
				o.gate.set(func(g *fakeGate) { g.check = errors.New("a blip") })
			case 2:
				o.router.to(Route{Why: "electing"})
			case 3:
				o.StopEngine()
				generation++
				if err := o.StartEngine(t.Context(), engine.Session{Epoch: 7, Generation: generation}); err != nil {
					t.Error(err)
				}
				o.gate.set(func(g *fakeGate) { g.token = Token{Epoch: 7, Generation: generation} })
			default:
				o.gate.set(func(g *fakeGate) { g.check, g.closed = nil, nil })
				o.router.to(Route{Local: true})
			}
		}
		close(stop)
		o.gate.set(func(g *fakeGate) { g.check, g.closed = nil, nil })
		o.router.to(Route{Local: true})
		clients.Wait()
		t.Logf("%d answered, %d attempts repeated, %d outcomes unknown", answered.Load(), o.ledger.again, o.UnknownOutcomes())
		if answered.Load() < 100 || o.ledger.again < 10 || o.dispatcher.queue.Stats().Requests != 0 {
			t.Errorf("%d answered, %d still counted", answered.Load(), o.dispatcher.queue.Stats().Requests)
		}
	})
}

// A request on the peer address is rejected immediately and marked as not done.
func TestWait_NeverForPeers(t *testing.T) {
	n := startNode(t, "a", func(o *Options) { o.MaxWait = time.Minute })
	n.lead(t)
	for name, change := range map[string]func(){
		"no route": func() { n.router.to(Route{Why: "electing"}) },
		"not here": func() { n.router.to(Route{Target: "127.0.0.1:1"}) },
		"a closed gate": func() {
			n.router.to(Route{Local: true})
			n.gate.set(func(g *fakeGate) { g.closed = errors.New("closed") })
		},
	} {
		change()
		var trailer metadata.MD
		ctx := metadata.AppendToOutgoingContext(soon(t), caller.ForwardedKey, "b")
		begun := time.Now()
		_, err := pb.NewKVClient(dial(t, n.peer)).Put(ctx, &pb.PutRequest{Key: []byte("k")}, grpc.Trailer(&trailer))
		wantCode(t, err, codes.Unavailable, "")
		if took := time.Since(begun); took > 2*time.Second || len(trailer.Get(caller.NotDoneKey)) == 0 {
			t.Errorf("%s: refused after %v with %v", name, took, trailer)
		}
		watch, err := pb.NewWatchClient(dial(t, n.peer)).Watch(ctx)
		if err != nil {
			t.Fatal(err)
		}
		_, err = watch.Recv()
		wantCode(t, err, codes.Unavailable, "")
		if len(watch.Trailer().Get(caller.NotDoneKey)) == 0 {
			t.Errorf("%s: a watch was refused with %v", name, watch.Trailer())
		}
	}
}

func TestWait_StreamsWaitToStart(t *testing.T) {
	primary := startPrimary(t, "a")
	n := startNode(t, "b", func(o *Options) { o.MaxWait = testTimeout })
	watch, err := pb.NewWatchClient(dial(t, n.client)).Watch(soon(t))
	if err != nil {
		t.Fatal(err)
	}
	begun := make(chan struct{})
	go func() {
		defer close(begun)
		createWatch(t, watch)
	}()
	testenv.Until(t, "the stream waits", func() bool {
		return n.endpoint.dispatcher.queue.Stats().Blocked == 1
	})
	n.router.to(Route{Target: primary.peer, Node: "a"})
	within(t, begun)
	if n := n.endpoint.Waiting(); n != 0 {
		t.Errorf("%d requests wait while the stream is served", n)
	}
}

var waitedFor = regexp.MustCompile(`; waited (\S+)`)

// waitedAtLeast checks the wait time in an error message. It may be longer on a busy machine.
func waitedAtLeast(t *testing.T, err error, least time.Duration) {
	t.Helper()
	m := waitedFor.FindStringSubmatch(status.Convert(err).Message())
	if m == nil {
		t.Errorf("%v does not say how long it waited", err)
		return
	}
	if d, perr := time.ParseDuration(m[1]); perr != nil || d < least {
		t.Errorf("waited %s, less than %v (%v)", m[1], least, perr)
	}
}
