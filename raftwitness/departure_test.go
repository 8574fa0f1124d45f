package raftwitness

import (
	"slices"
	"sync"
	"testing"
	"time"

	"kineshim/raftwitness/election"
	"kineshim/raftwitness/transport"
	"kineshim/raftwitness/votertest"
	"kineshim/testkit/testenv"
)

// announce notifies the others, the witness first, that the named voter's process has exited.
func (c *testCluster) announce(name string, term uint64) {
	c.t.Helper()
	for _, to := range []string{"w", "a", "b"} {
		if to == name || c.node(to) == nil {
			continue
		}
		if err := transport.Depart(votertest.Timeout(c.t, votertest.Patience), nil, c.ids[name],
			votertest.Peer(c.t, c.ids[name], to), term); err != nil {
			c.t.Error(err)
		}
	}
}

func TestDepartedLeaderIsReplacedAtOnce(t *testing.T) {
	const promise = 2 * time.Second // much longer than an election takes
	c, _ := startCluster(t, promise)
	c.initialize()
	votertest.Steadily(t, "until no voter is silent", promise, func() bool { return true })
	var took []time.Duration
	for range 3 {
		leader := c.leader()
		term := c.node(leader).Term()
		c.agree()
		c.stop(leader)
		since := time.Now()
		c.announce(leader, term)
		took = append(took, c.takeover(other(leader), since))
		c.start(leader)
		c.agree()
		votertest.Steadily(t, "until no voter is silent", promise, func() bool { return true })
	}
	t.Logf("promise %v: from the news to the other data node's barrier: %v", promise, took)
	// A wait for the promise happens each time; a busy machine delays one.
	if d := slices.Min(took); d > promise*election.LeasePerMille/1000 {
		t.Errorf("%v: it has waited for the promise of %v", d, promise)
	}
}

// a leads, restarts and leads again. Only then do the others hear that its first process has
// exited.
func TestLateDepartureOfARestartedLeaderHasNoEffect(t *testing.T) {
	const promise = 600 * time.Millisecond
	c, _ := startCluster(t, promise)
	c.initialize()
	c.lead("a")
	first := c.node("a").Term()
	c.stop("a")
	c.start("a")
	// The leader's name isn't enough: w may still follow the first run, in its term.
	var term uint64
	testenv.Until(t, "both others have answered a's next run", func() bool {
		c.lead("a")
		s := c.node("a").Status()
		term = s.Term
		return len(s.Heard) == 2
	})
	if term <= first {
		t.Fatalf("a leads in term %d, and led in %d before", term, first)
	}
	for range 5 {
		c.announce("a", term-1)
	}
	for _, name := range []string{"b", "w"} {
		if c.node(name).voter.PromisedTo() == "" {
			t.Errorf("%s has dropped its promise to a's next run", name)
		}
	}
	if now := c.node("b").Term(); now != term && c.node("a").LeaseLeft() > 0 && c.node("a").Term() == term {
		t.Errorf("b campaigns in term %d", now)
	}
}

func TestDeparture_RefusedCampaignIsRetriedByTimer(t *testing.T) {
	c, _ := startCluster(t, votertest.Promise)
	c.initialize()
	c.lead("a")
	c.agree()
	term := c.node("a").Term()
	c.stop("a")
	since := time.Now()
	b := votertest.Peer(t, c.ids["a"], "b")
	// The witness is not told.
	if err := transport.Depart(votertest.Timeout(t, votertest.Patience), nil, c.ids["a"], b, term); err != nil {
		t.Fatal(err)
	}
	t.Logf("promise %v: took over %v after the news", votertest.Promise, c.takeover("b", since))
}

func TestLeadershipIsAnnouncedBeforeThereIsALease(t *testing.T) {
	c := newTestCluster(t, votertest.Promise)
	var mu sync.Mutex
	told := map[string]uint64{}
	for _, name := range votertest.Names {
		n := c.nodes[name]
		n.cfg.OnLead = func(term uint64) {
			mu.Lock()
			defer mu.Unlock()
			if c := n.Node; c != nil && c.barrierTerm.Load() == term {
				t.Errorf("%s could have a lease in term %d before it was announced", name, term)
			}
			told[name] = max(told[name], term)
		}
	}
	for _, name := range votertest.Names {
		c.start(name)
	}
	for range 3 {
		leader := c.leader()
		term := c.node(leader).barrierTerm.Load()
		mu.Lock()
		if told[leader] < term {
			t.Errorf("%s leads in term %d, but has announced only %d", leader, term, told[leader])
		}
		mu.Unlock()
		c.lead(other(leader))
	}
}
