package raftwitness

import (
	"context"
	"sync"
	"testing"
	"time"

	"kineshim/internal/record"
	"kineshim/raftwitness/votertest"

	"github.com/hashicorp/raft"

	"kineshim/testkit/testenv"
)

// The followers answer heartbeats but store no entries. So the leader doesn't know what was
// committed in earlier terms.
func TestLeaderHasNoLeaseBeforeItsBarrier(t *testing.T) {
	t.Parallel()
	c, peers := oneAmongScripted(t, "a", votertest.Promise)
	var mu sync.Mutex
	store := false
	grant := func(rpc raft.RPC) bool {
		req, ok := rpc.Command.(*raft.AppendEntriesRequest)
		mu.Lock()
		defer mu.Unlock()
		return !ok || len(req.Entries) == 0 || store
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	defer func() { c.stop("a"); cancel(); wg.Wait() }()
	for _, s := range peers {
		wg.Go(func() { s.AnswerVotes(ctx, grant, nil) })
	}
	a := c.node("a")
	testenv.Until(t, "a leads and is heard", func() bool { s := a.Status(); return s.Leader && len(s.Heard) == 2 })
	term := a.Status().Term
	votertest.Steadily(t, "no lease", 2*votertest.Promise, func() bool {
		s := a.Status()
		return a.LeaseLeft() == 0 && s.LeaseLeft == 0 && !s.Barrier
	})
	mu.Lock()
	store = true
	mu.Unlock()
	testenv.Until(t, "the lease comes with the barrier", func() bool { return a.LeaseLeft() > 0 })
	if s := a.Status(); s.Term == term && !s.Barrier {
		t.Errorf("%+v", s)
	}
}

// The followers answer heartbeats but store no entries, because their disks are full. The leader
// must not accumulate proposals in the meantime.
func TestPropose_LimitsPendingEntriesWithoutMajority(t *testing.T) {
	t.Parallel()
	c, peers := oneAmongScripted(t, "a", votertest.Promise)
	full := func(rpc raft.RPC) bool {
		req, ok := rpc.Command.(*raft.AppendEntriesRequest)
		return !ok || len(req.Entries) == 0
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	defer func() { c.stop("a"); cancel(); wg.Wait() }()
	for _, s := range peers {
		wg.Go(func() { s.AnswerVotes(ctx, full, nil) })
	}
	a := c.node("a")
	testenv.Until(t, "a leads", func() bool { return a.Status().Leader })
	term, first := a.Status().Term, a.raft.LastIndex()
	for range 3 * maxPendingEntries {
		short, done := context.WithTimeout(ctx, 10*time.Millisecond)
		if err := a.Propose(short, record.Command{Kind: record.Solo, By: "a"}); err == nil {
			t.Error("committed without a majority")
		}
		done()
	}
	// With the one by which Raft begins a term, which may have come after first was read.
	const most = maxPendingEntries + 1
	if got := a.raft.LastIndex() - first; a.Status().Term == term && got > most {
		t.Errorf("%d entries wait for a majority, %d may", got, most)
	}
}
