package raftwitness

import (
	"context"
	"sync"
	"testing"
	"time"

	"kineshim/raftwitness/election"
	"kineshim/raftwitness/votertest"
	"kineshim/raftwitness/votertest/scripted"

	"github.com/hashicorp/raft"

	"kineshim/testkit/testenv"
)

// If a hashicorp/raft voter campaigns on an offer of leadership and another wins that term, it
// answers heartbeats with success but stays a candidate. Its next campaign must keep the promise in
// that answer.
func TestCandidateKeepsItsPromiseToTheWinner(t *testing.T) {
	t.Parallel()
	c, peers := oneAmongScripted(t, "a", votertest.Promise)
	b, w := peers["b"], peers["w"]
	a := c.ids["a"].ServerID

	var mu sync.Mutex
	var after []time.Duration // when a asked for votes after it had made its promise
	var asked []any           // what
	var promised time.Duration
	seen := func(rpc raft.RPC) {
		at := election.BootTime()
		if _, ok := rpc.Command.(*raft.RequestVoteRequest); !ok {
			return // a pre-vote is not binding, and may have been on its way when a made its promise
		}
		mu.Lock()
		defer mu.Unlock()
		if promised != 0 {
			after, asked = append(after, at), append(asked, rpc.Command)
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	defer func() { cancel(); wg.Wait() }()
	encourage := func(rpc raft.RPC) bool {
		_, pre := rpc.Command.(*raft.RequestPreVoteRequest)
		return pre
	}
	for _, s := range peers {
		wg.Go(func() { s.AnswerVotes(ctx, encourage, seen) })
	}

	lease := votertest.Promise * election.LeasePerMille / 1000
	for term := uint64(50); term < 100; term += 10 { // the election timeout is random
		mu.Lock()
		after, asked, promised = nil, nil, 0
		mu.Unlock()
		if resp, err := b.Heartbeat(a, term); err != nil || !resp.Success {
			t.Fatalf("%+v, %v", resp, err)
		}
		if err := b.Offer(a, term); err != nil {
			t.Fatal(err)
		}
		testenv.Until(t, "a campaigns", func() bool { return c.node("a").raft.CurrentTerm() == term+1 })
		// Just before its first election timeout, it hears from the winner of that term.
		time.Sleep(votertest.Promise * 9 / 10)
		sent := election.BootTime()
		mu.Lock()
		promised = sent
		mu.Unlock()
		resp, err := w.Heartbeat(a, term+1)
		if err != nil || !resp.Success || resp.Term != term+1 {
			continue // no lease rests on that
		}
		testenv.Until(t, "a campaigns again", func() bool { mu.Lock(); defer mu.Unlock(); return len(after) > 0 })
		mu.Lock()
		if d := after[0] - sent; d < lease {
			t.Errorf("%v after it had answered a heartbeat, the voter asked for votes: the leader's lease is %v; "+
				"the winner's term is %d, it asked %+v", d, lease, term+1, asked[0])
		}
		mu.Unlock()
	}
}

// A leader has heard from no leader for as long as it has led. When it steps down, for example
// after a hand-over, its successor needs some milliseconds to be heard.
func TestFormerLeaderGivesItsSuccessorTimeToBeHeard(t *testing.T) {
	t.Parallel()
	c, peers := oneAmongScripted(t, "a", votertest.Promise)
	a := c.ids["a"].ServerID

	var mu sync.Mutex
	var stepped, asked time.Duration // when a was asked to step down, and when it asked for anything after that
	seen := func(rpc raft.RPC) {
		at := election.BootTime()
		switch r := rpc.Command.(type) {
		case *raft.AppendEntriesRequest:
			return
		case *raft.RequestVoteRequest:
			if r.Term == 51 { // late, from the election that it has won
				return
			}
		}
		mu.Lock()
		defer mu.Unlock()
		if stepped != 0 && asked == 0 {
			asked = at
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	defer func() { cancel(); wg.Wait() }()
	grant := func(raft.RPC) bool { return true }
	for _, s := range peers {
		wg.Go(func() { s.AnswerVotes(ctx, grant, seen) })
	}
	if resp, err := peers["b"].Heartbeat(a, 50); err != nil || !resp.Success {
		t.Fatalf("%+v, %v", resp, err)
	}
	if err := peers["b"].Offer(a, 50); err != nil {
		t.Fatal(err)
	}
	testenv.Until(t, "a leads", func() bool { return c.node("a").raft.State() == raft.Leader })
	time.Sleep(votertest.Promise) // its promise to b is over
	term := c.node("a").raft.CurrentTerm()
	successor := raft.RequestVoteRequest{
		RPCHeader: peers["w"].Header(), Term: term + 1, LastLogIndex: 1000, LastLogTerm: 1000, LeadershipTransfer: true,
		//lint:ignore SA1019 this field carries the mark of a transfer
		Candidate: scripted.TransferMark(term),
	}
	mu.Lock()
	stepped = election.BootTime() // not after the answer, which may come late on a busy machine
	mu.Unlock()
	var vote raft.RequestVoteResponse
	if err := peers["w"].Wire.RequestVote(raft.ServerID(a), raft.ServerAddress(a), &successor, &vote); err != nil ||
		!vote.Granted {
		t.Fatalf("a does not step down for its successor: %+v, %v", vote, err)
	}
	testenv.Until(t, "a campaigns again", func() bool { mu.Lock(); defer mu.Unlock(); return asked != 0 })
	mu.Lock()
	defer mu.Unlock()
	if waited := asked - stepped; waited < votertest.Promise {
		t.Errorf("%v after it had stepped down it asked for votes; its successor has %v to be heard",
			waited, votertest.Promise)
	}
}
