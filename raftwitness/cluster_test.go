package raftwitness

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"kineshim/internal/record"
	"kineshim/raftwitness/member"
	"kineshim/raftwitness/transport"
	"kineshim/raftwitness/votertest"
	"kineshim/raftwitness/votertest/scripted"

	"github.com/hashicorp/raft"

	"kineshim/testkit/testenv"
)

// testNode is a voter that can be stopped and started again.
type testNode struct {
	*Node
	name     string
	cfg      Config
	port     net.Listener // of cfg.Listener
	stopped  chan struct{}
	cancel   context.CancelFunc
	runError error
}

// testCluster is three real voters over loopback TCP in one process.
type testCluster struct {
	t     *testing.T
	ids   map[string]member.Identity
	links *links
	dir   string

	mu    sync.Mutex // guards nodes
	nodes map[string]*testNode
}

// newTestCluster creates the cluster without starting its voters.
func newTestCluster(t *testing.T, promise time.Duration) *testCluster {
	t.Helper()
	// In memory, because a disk may need a tenth of a second for each of a dozen flushes, and these
	// tests measure other things.
	c := &testCluster{t: t, links: newLinks(), dir: votertest.MemoryDir(t), nodes: map[string]*testNode{}}
	_ = t.TempDir() // registers its clean-up first, so that the directory is removed after the voters have ended
	address, ports := map[string]string{}, map[string]net.Listener{}
	for _, name := range votertest.Names {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		address[name], ports[name] = ln.Addr().String(), ln
	}
	c.ids = votertest.Identities(promise, address)
	for _, name := range votertest.Names {
		l := transport.NewListener(ports[name], votertest.Log(name))
		t.Cleanup(func() { l.Close() })
		c.nodes[name] = &testNode{name: name, port: ports[name], cfg: Config{
			Dir: filepath.Join(c.dir, name, "raft"), Identity: c.ids[name], Listener: l,
			Dial: c.links.dialer(name, address), Log: votertest.Log(name),
		}}
	}
	t.Cleanup(func() {
		for _, name := range votertest.Names {
			c.stop(name)
		}
	})
	return c
}

// startCluster creates a cluster, starts it and waits for the lease of a data node, whose name it
// returns.
func startCluster(t *testing.T, promise time.Duration) (*testCluster, string) {
	t.Helper()
	c := newTestCluster(t, promise)
	for _, name := range votertest.Names {
		c.start(name)
	}
	return c, c.leader()
}

func (c *testCluster) start(name string) {
	c.t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.nodes[name]
	node, err := Open(n.cfg)
	if err != nil {
		c.t.Fatalf("open %s: %v", name, err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	n.Node, n.cancel, n.stopped = node, cancel, make(chan struct{})
	go func() {
		defer close(n.stopped)
		n.runError = node.Run(ctx)
	}()
}

// stop stops a voter and waits for it.
func (c *testCluster) stop(name string) {
	c.t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.nodes[name]
	if n.Node == nil {
		return
	}
	n.cancel()
	select {
	case <-n.stopped:
		if n.runError != nil {
			c.t.Errorf("run %s: %v", name, n.runError)
		}
	case <-time.After(votertest.Patience):
		c.t.Fatalf("%s does not stop", name)
	}
	n.Node = nil
}

// node is the running voter, nil if it is stopped.
func (c *testCluster) node(name string) *Node {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.nodes[name].Node
}

// leader waits until a data node has a lease.
func (c *testCluster) leader() string {
	c.t.Helper()
	var leader string
	testenv.Until(c.t, "a data node leads with a lease", func() bool {
		for _, name := range []string{"a", "b"} {
			if n := c.node(name); n != nil && n.LeaseLeft() > 0 {
				leader = name
				return true
			}
		}
		return false
	})
	return leader
}

// lead makes the named data node lead with a lease.
func (c *testCluster) lead(name string) {
	c.t.Helper()
	testenv.Until(c.t, name+" leads with a lease", func() bool {
		c.offer(name)
		return c.node(name).LeaseLeft() > 0
	})
}

// offer hands the leadership to the named data node if the other one has it. An offer that times
// out leaves that leader without a lease, so this also repeats such an offer, as the agent would.
func (c *testCluster) offer(to string) {
	c.t.Helper()
	from := c.node(other(to))
	if from == nil || from.LeaseLeft() == 0 && !from.Status().Forfeited {
		return
	}
	err := from.HandOver(votertest.Timeout(c.t, votertest.Patience), to)
	if err != nil && !errors.Is(err, raft.ErrLeadershipTransferInProgress) {
		c.t.Logf("%s: %v", other(to), err)
	}
}

// propose commits a command in the epoch that the leader sees, at whichever node leads.
func (c *testCluster) propose(cmd record.Command) {
	c.t.Helper()
	unknown := false
	testenv.Until(c.t, "commit "+string(cmd.Kind), func() bool {
		n := c.node(c.leader())
		r, _ := n.Record()
		cmd.Epoch = r.Epoch
		ctx, cancel := context.WithTimeout(context.Background(), votertest.Patience)
		defer cancel()
		err := n.Propose(ctx, cmd)
		if unknown && errors.Is(err, record.ErrNotAllowed) {
			return true // an attempt with an unknown outcome has succeeded
		}
		unknown = unknown || errors.Is(err, ErrUnknownOutcome)
		if err != nil && !errors.Is(err, ErrNotLeader) && !errors.Is(err, ErrUnknownOutcome) {
			c.t.Fatalf("propose %s: %v", cmd.Kind, err)
		}
		return err == nil
	})
}

// initialize gives the cluster the primary a, paired with b, on timeline 1.
func (c *testCluster) initialize() {
	c.t.Helper()
	c.propose(record.Command{
		Kind: record.Init, By: "a", Node: "a", ClusterID: c.ids["a"].ClusterID, SystemID: 7, Members: c.ids["a"].Members(),
	})
	c.propose(record.Command{Kind: record.Timeline, By: "a", Timeline: 1, SwitchLSN: 0x1000})
	c.propose(record.Command{Kind: record.Pair, By: "a", Node: "b", Timeline: 1})
}

// agree waits until all running voters hold the same log and have applied the same record, and
// returns it.
func (c *testCluster) agree() record.Record {
	c.t.Helper()
	var got record.Record
	testenv.Until(c.t, "all voters hold the same log", func() bool {
		leader := c.node(c.leader())
		r, index := leader.Record()
		got = *r
		for _, name := range votertest.Names {
			n := c.node(name)
			if n == nil {
				continue
			}
			if _, i := n.Record(); i != index || n.raft.LastIndex() != leader.raft.LastIndex() ||
				n.raft.CommitIndex() != leader.raft.CommitIndex() {
				return false
			}
		}
		return true
	})
	return got
}

// agreeUnder waits until all voters agree and the named node leads.
func (c *testCluster) agreeUnder(name string) (r record.Record) {
	c.t.Helper()
	testenv.Until(c.t, "all agree while "+name+" leads", func() bool {
		c.lead(name)
		r = c.agree()
		return c.node(name).LeaseLeft() > 0
	})
	return r
}

// oneAmongScripted is a cluster of one real voter whose two peers are scripted.
func oneAmongScripted(t *testing.T, real string, promise time.Duration) (*testCluster, map[string]*scripted.Voter) {
	t.Helper()
	c, peers := newTestCluster(t, promise), map[string]*scripted.Voter{}
	for _, name := range votertest.Names {
		if name != real {
			peers[name] = scripted.New(t, c.ids[name], c.nodes[name].cfg.Listener, transport.DialTCP)
		}
	}
	c.start(real)
	return c, peers
}
