package raftwitness

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"kineshim/internal/record"
	"kineshim/raftwitness/election"
	"kineshim/raftwitness/votertest"

	"github.com/hashicorp/raft"

	"kineshim/testkit/testenv"
)

// other is the data node that is not name.
func other(name string) string {
	if name == "a" {
		return "b"
	}
	return "a"
}

// takeover waits until the named node has a lease, and returns how long that took.
func (c *testCluster) takeover(name string, since time.Time) time.Duration {
	c.t.Helper()
	testenv.Until(c.t, name+" has taken over", func() bool { return c.node(name).LeaseLeft() > 0 })
	return time.Since(since)
}

func TestSilentLeaderIsReplaced(t *testing.T) {
	c, _ := startCluster(t, votertest.Promise)
	c.initialize()
	var took []time.Duration
	for range 3 {
		leader := c.leader()
		standby := other(leader)
		since := time.Now()
		c.links.isolate(leader, true)
		took = append(took, c.takeover(standby, since))
		if left := c.node(leader).LeaseLeft(); left > 0 {
			t.Fatalf("%s has the barrier, and %s still a lease of %v", standby, leader, left)
		}
		c.links.isolate(leader, false)
		c.agree()
	}
	t.Logf("promise %v: from the loss of the leader to the barrier of the other data node: %v", votertest.Promise, took)
}

func TestBrokenConnectionsDoNotDelayATakeover(t *testing.T) {
	c, _ := startCluster(t, votertest.Promise)
	c.initialize()
	var took []time.Duration
	for range 3 {
		c.lead("b") // b gets connections to w, and keeps them
		testenv.Until(t, "b has heard from w", func() bool { _, ok := c.node("b").Status().Heard["w"]; return ok })
		c.lead("a")
		c.stop("w")
		c.start("w")
		testenv.Until(t, "w follows a", func() bool { return c.node("w").Status().LeaderName == "a" })
		votertest.Steadily(t, "a leads until w's silence is over", votertest.Promise*3/2, func() bool {
			return c.node("a").raft.State().String() == "Leader"
		})
		since := time.Now()
		c.links.isolate("a", true)
		took = append(took, c.takeover("b", since))
		c.links.isolate("a", false)
		c.agree()
	}
	t.Logf("from the loss of the leader to the barrier: %v", took)
	if d := slices.Min(took); d > 4*votertest.Promise { // a real delay affects each takeover; a busy machine delays one
		t.Errorf("%v, with a promise of %v", d, votertest.Promise)
	}
}

func TestWitnessHandsLeadershipToTheRecordsPrimary(t *testing.T) {
	c, _ := startCluster(t, votertest.Promise)
	c.initialize()
	for _, want := range []string{"a", "b"} {
		if r := c.agree(); r.Primary != want {
			if r.Solo() {
				c.propose(record.Command{Kind: record.Pair, By: r.Primary, Node: want, Timeline: r.Timeline})
			}
			c.propose(record.Command{Kind: record.Promote, By: want, Node: want, Timeline: r.Timeline})
		}
		c.agree()
		testenv.Until(t, want+" leads by the grace of the witness", func() bool { // a busy machine may answer too late
			leader := c.leader()
			term := c.node(leader).Status().Term
			if err := c.node(leader).HandOver(t.Context(), "w"); err != nil {
				c.lead(other(leader)) // the offer may have cost the lease
				return false
			}
			now := c.leader()
			return now == want && c.node(now).Status().Term >= term+2
		})
	}
}

// The record is empty, so the founder, a, should lead.
func TestWitness_WaitsBrieflyForThePrimary(t *testing.T) {
	const promise = 600 * time.Millisecond
	for _, tc := range []struct {
		name    string
		answers bool
		want    string
	}{{"the primary answers last", true, "a"}, {"the primary does not answer", false, "b"}} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			c, peers := oneAmongScripted(t, "w", promise)
			offers := make(chan string, 8)
			ctx, cancel := context.WithCancel(context.Background())
			var wg sync.WaitGroup
			defer func() { c.stop("w"); cancel(); wg.Wait() }()
			for _, name := range []string{"a", "b"} {
				grant := func(rpc raft.RPC) bool {
					if _, ok := rpc.Command.(*raft.AppendEntriesRequest); ok && name == "a" {
						time.Sleep(promise / 20)
						return tc.answers
					}
					return true
				}
				seen := func(rpc raft.RPC) {
					if _, ok := rpc.Command.(*raft.TimeoutNowRequest); ok {
						select {
						case offers <- name:
						default:
						}
					}
				}
				wg.Go(func() { peers[name].AnswerVotes(ctx, grant, seen) })
			}
			select {
			case got := <-offers:
				if got != tc.want {
					t.Errorf("the witness offers the leadership to %s", got)
				}
			case <-time.After(votertest.Patience):
				t.Error("the witness keeps the leadership")
			}
		})
	}
}

func TestStoppedNodeHasNoLease(t *testing.T) {
	c, leader := startCluster(t, votertest.Promise)
	n := c.node(leader)
	testenv.Until(t, "a fresh lease", func() bool {
		return n.LeaseLeft() > votertest.Promise*election.LeasePerMille/2000
	})
	c.stop(leader)
	n.lease.Contacted("late", n.barrierTerm.Load(), election.BootTime()) // an answer that came while it was stopped
	if left := n.LeaseLeft(); left > 0 {
		t.Errorf("%v left", left)
	}
}
