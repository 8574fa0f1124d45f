package nemesis

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"kineshim/integration/harness/audit"
	"kineshim/integration/harness/cluster"
	"kineshim/integration/harness/watchcheck"
	"kineshim/integration/lab"
	"kineshim/testkit/wait"
)

const (
	// stepTimeout is longer than a node lets requests wait for a primary.
	stepTimeout = 15 * time.Second
	think       = 25 * time.Millisecond
	// longest limits how long a crowd runs.
	longest = time.Hour
	// lateEvery is the first interval between two historical watches on a stream. The interval
	// grows, because each of them receives all events.
	lateEvery = 3 * time.Second
	lateGrows = 1.15
	// lateAtMost is how many there are on a stream.
	lateAtMost = 40
	// replays is how many watches from old revisions are started at the end, on each stream, and
	// snapshots how many old revisions are read through each node, in readWithin at most.
	replays    = 2
	snapshots  = 4
	readWithin = time.Minute
)

// usual are the clients: on each node, one that waits long, as API servers do, and an impatient
// one; one that uses both; and some that use the virtual address from a machine of their own.
var usual = []audit.Habits{
	{Nodes: []string{cluster.A}, Timeout: stepTimeout, Think: think, Reads: 40, Pairs: 8},
	{Nodes: []string{cluster.A}, Timeout: 400 * time.Millisecond, Think: think, Reads: 70, Pairs: 8},
	{Nodes: []string{cluster.B}, Timeout: stepTimeout, Think: think, Reads: 40, Pairs: 8},
	{Nodes: []string{cluster.B}, Timeout: 400 * time.Millisecond, Think: think, Reads: 70, Pairs: 8},
	{Nodes: cluster.DataNodes, Timeout: 2 * time.Second, Think: think, Reads: 50, Pairs: 8},
	{Nodes: []string{lab.VIP}, Timeout: 2 * time.Second, Think: think, Reads: 50, Pairs: 8},
	{Nodes: []string{lab.VIP}, Timeout: 500 * time.Millisecond, Think: think, Reads: 80, Pairs: 8},
}

// crowd is clients and watches of all kinds, besides the trial's own load, which records and checks
// their responses.
type crowd struct {
	*lab.Trial
	audit.Crowd
	seed    uint64
	conns   []*grpc.ClientConn
	streams []*watchcheck.Stream
	working sync.WaitGroup
	stop    context.CancelFunc
}

func (c *crowd) prefix() string { return c.Load.Prefix + "crowd/" }

func (c *crowd) start(members []audit.Habits) {
	ctx, stop := context.WithCancel(c.Context())
	c.stop = stop
	for _, habits := range members {
		m := audit.Member{Habits: habits}
		for _, node := range habits.Nodes {
			kv := clientv3.NewKVFromKVClient(pb.NewKVClient(c.connect(node)), nil) // without the retries of etcd's client
			m.Endpoints = append(m.Endpoints, audit.Endpoint{Name: node, KV: kv})
		}
		c.Members = append(c.Members, m)
	}
	for _, node := range cluster.DataNodes {
		c.watch(ctx, node, "stream on "+node, true)
		c.watch(ctx, node, "quiet stream on "+node, false)
	}
	load := &audit.Load{Recorder: c.Load.Recorder, Prefix: c.prefix(), Seed: c.seed, Duration: longest, Crowd: &c.Crowd}
	c.working.Go(func() {
		if err := load.Run(ctx); err != nil {
			c.Logf("no requests: %v", err)
		}
	})
}

func (c *crowd) connect(node string) *grpc.ClientConn {
	conn, err := audit.Connect(c.Target(node), c.Dialer(node))
	c.Must(err)
	c.conns = append(c.conns, conn)
	return conn
}

// halt stops sending requests, and waits for those in flight.
func (c *crowd) halt() {
	if c.stop != nil {
		c.stop()
	}
	c.working.Wait()
}

func (c *crowd) close() {
	c.halt()
	for _, conn := range c.conns {
		_ = conn.Close() // no more requests are sent
	}
}

// watchKinds are the ways to watch.
var watchKinds = []struct {
	name string
	// from and to select families of the crowd's keys, without the last; 0 and 0 select everything.
	from, to int
	request  *pb.WatchCreateRequest
}{
	{name: "everything with previous values", request: &pb.WatchCreateRequest{PrevKv: true}},
	{name: "one family", to: 1, request: &pb.WatchCreateRequest{ProgressNotify: true}},
	{name: "everything in fragments", request: &pb.WatchCreateRequest{Fragment: true}},
	{name: "two families without puts, with previous values", from: 1, to: 3,
		request: &pb.WatchCreateRequest{
			PrevKv: true, Filters: []pb.WatchCreateRequest_FilterType{pb.WatchCreateRequest_NOPUT}}},
	{name: "everything without deletions",
		request: &pb.WatchCreateRequest{Filters: []pb.WatchCreateRequest_FilterType{pb.WatchCreateRequest_NODELETE}}},
}

// watch opens a stream on a node: one with watches of all kinds, to which more are added, and that
// requests progress; or a quiet one that only watches everything.
func (c *crowd) watch(ctx context.Context, node, name string, all bool) {
	s := watchcheck.NewStream(name, node, pb.NewWatchClient(c.connect(node)), c.Lives, c.Load.Saw)
	s.AsksProgress, s.SurvivesJumps = all, true
	c.add(s, 0, c.Load.First)
	if all {
		for kind := range watchKinds[1:] {
			c.add(s, kind+1, c.Load.First)
		}
		c.working.Go(func() { c.addLate(ctx, s) })
	}
	c.streams = append(c.streams, s)
	c.Load.Watch(s)
}

// add starts a watch of a kind on a stream, from a revision, or from now on if that is 0.
func (c *crowd) add(s *watchcheck.Stream, kind int, from int64) {
	k := watchKinds[kind]
	first, last := c.Load.Prefix, c.Load.Prefix
	if k.to > 0 {
		first, last = audit.Family(c.prefix(), k.from), audit.Family(c.prefix(), k.to-1)
	}
	request := proto.CloneOf(k.request)
	request.Key, request.RangeEnd, request.StartRevision = []byte(first), []byte(clientv3.GetPrefixRangeEnd(last)), from
	s.Add(fmt.Sprintf("%s from %d", k.name, from), request)
}

// old returns a revision of the burst, up to the newest. A jump has compacted all before it.
func (c *crowd) old(rnd *rand.Rand) int64 {
	newest, oldest := c.Load.Newest(), c.Load.First
	if jumps := c.Load.Jumps(); len(jumps) > 0 {
		oldest = jumps[len(jumps)-1].To + 1
	}

	// A watch may see a jump before any response does.
	if len(watchcheck.Jumps(oldest, newest)) > 0 {
		return max(oldest, newest+1)
	}
	return oldest + rnd.Int64N(max(0, newest-oldest)+1)
}

// addLate starts watches from old revisions on a stream until ctx is canceled.
func (c *crowd) addLate(ctx context.Context, s *watchcheck.Stream) {
	rnd, every := rand.New(rand.NewPCG(c.seed, 200)), lateEvery
	for range lateAtMost {
		if !wait.For(ctx, every) {
			return
		}
		every = time.Duration(float64(every) * lateGrows)
		from := c.old(rnd)
		if rnd.IntN(4) == 0 {
			from = 0
		}
		c.add(s, rnd.IntN(len(watchKinds)), from)
	}
}

// lookBack watches and reads old revisions on each node.
func (c *crowd) lookBack() {
	rnd := rand.New(rand.NewPCG(c.seed, 300))
	for _, s := range c.streams {
		for range replays {
			c.add(s, 0, c.old(rnd))
		}
	}
	ctx, cancel := context.WithTimeout(c.Context(), readWithin)
	defer cancel()
	for _, node := range cluster.DataNodes {
		for range snapshots {
			c.Must(c.Load.ReadAll(ctx, c.Clients.Endpoint(node), c.Load.Prefix, c.old(rnd)))
		}
	}
}
