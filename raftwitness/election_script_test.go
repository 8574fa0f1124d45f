package raftwitness

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"kineshim/raftwitness/transport"
	"kineshim/raftwitness/votertest"
	"kineshim/raftwitness/votertest/scripted"

	"github.com/hashicorp/raft"

	"kineshim/testkit/testenv"
)

// electionTest is a real voter whose two peers are scripted. Its transcript has who asks whom for
// what, and what the answer is, in virtual time.
type electionTest struct {
	*protocolTest
	real  string
	node  *Node
	peers map[string]*scripted.Voter

	asked   sync.Mutex // guards the fields below
	noted   []string
	granted map[string]bool // by request, as in noted
}

func newElectionTest(p *protocolTest, real string) *electionTest {
	e := &electionTest{protocolTest: p, real: real, peers: map[string]*scripted.Voter{}, granted: map[string]bool{}}
	for _, name := range votertest.Names {
		if name == real {
			continue
		}
		l := transport.NewListener(p.net.Listen(name), votertest.Log(name))
		p.t.Cleanup(func() { l.Close() })
		s := scripted.New(p.t, p.ids[name], l, p.net.Dialer(name))
		e.peers[name] = s
		ctx, cancel := context.WithCancel(context.Background())
		var wg sync.WaitGroup
		wg.Go(func() {
			s.AnswerVotes(ctx, func(rpc raft.RPC) bool { return e.grant(name, rpc) }, nil)
		})
		p.t.Cleanup(func() { cancel(); wg.Wait() })
	}
	e.node = p.start(real, func(c *Config) { c.Credentials = nil })
	return e
}

// grant notes what the real voter asks a scripted one for, once, and answers as the script wants.
func (e *electionTest) grant(name string, rpc raft.RPC) bool {
	what := ""
	switch req := rpc.Command.(type) {
	case *raft.RequestPreVoteRequest:
		what = fmt.Sprintf("pre-vote in term %d", req.Term)
	case *raft.RequestVoteRequest:
		what = fmt.Sprintf("vote in term %d", req.Term)
		//lint:ignore SA1019 the mark of a transfer travels there
		if mark := string(req.Candidate); strings.HasPrefix(mark, "kineshim-") {
			what += " by " + mark
		}
	case *raft.AppendEntriesRequest:
		what = fmt.Sprintf("follow in term %d", req.Term)
	case *raft.TimeoutNowRequest:
		what = fmt.Sprintf("lead after %s, lease left %v", req.Addr, e.node.LeaseLeft())
	}
	e.asked.Lock()
	defer e.asked.Unlock()
	if line := fmt.Sprintf("%s asks %s: %s", e.real, name, what); !slices.Contains(e.noted, line) {
		e.noted = append(e.noted, line)
	}
	kind, _, _ := strings.Cut(what, " ")
	return e.granted[kind]
}

// grants has the scripted members grant requests of these kinds only.
func (e *electionTest) grants(kinds ...string) {
	e.asked.Lock()
	defer e.asked.Unlock()
	clear(e.granted)
	for _, k := range kinds {
		e.granted[k] = true
	}
}

// newRequests is what the real voter has asked for since the last call, in alphabetical order: one vote is
// a majority, so the heartbeats of a new leader may overtake its request for the other vote.
func (e *electionTest) newRequests() string {
	e.asked.Lock()
	defer e.asked.Unlock()
	lines := e.noted
	e.noted = nil
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

func (e *electionTest) line(format string, args ...any) {
	e.mu.Lock()
	defer e.mu.Unlock()
	fmt.Fprintf(&e.out, format+"\n", args...)
}

// answered waits until the real voter has asked for all of this.
func (e *electionTest) answered(requests ...string) {
	e.t.Helper()
	testenv.Until(e.t, strings.Join(requests, ", "), func() bool {
		e.asked.Lock()
		defer e.asked.Unlock()
		return !slices.ContainsFunc(requests, func(r string) bool { return !slices.Contains(e.noted, e.real+" asks "+r) })
	})
}

func verdict(granted bool, err error) string {
	switch {
	case err != nil:
		return "fails"
	case granted:
		return "yes"
	}
	return "no"
}

func (e *electionTest) heartbeat(from string, term uint64) {
	resp, err := e.peers[from].Heartbeat(e.real+"-1", term)
	e.line("%s leads %s in term %d: %s", from, e.real, term, verdict(resp.Success, err))
}

// campaign asks the real voter for a pre-vote and its vote. of, if not 0, is the term whose leader
// has offered its leadership.
func (e *electionTest) campaign(from string, term, of uint64) {
	s, to := e.peers[from], e.real+"-1"
	last := uint64(10)
	var pre raft.RequestPreVoteResponse
	err := s.Wire.RequestPreVote(raft.ServerID(to), raft.ServerAddress(to),
		&raft.RequestPreVoteRequest{RPCHeader: s.Header(), Term: term, LastLogIndex: last, LastLogTerm: last}, &pre)
	line := fmt.Sprintf("%s campaigns at %s in term %d: pre-vote %s, ", from, e.real, term, verdict(pre.Granted, err))
	req := raft.RequestVoteRequest{RPCHeader: s.Header(), Term: term, LastLogIndex: last, LastLogTerm: last}
	if of != 0 {
		//lint:ignore SA1019 the mark of a transfer travels there
		req.LeadershipTransfer, req.Candidate = true, scripted.TransferMark(of)
		line += fmt.Sprintf("offered by the leader of term %d, ", of)
	}
	var vote raft.RequestVoteResponse
	err = s.Wire.RequestVote(raft.ServerID(to), raft.ServerAddress(to), &req, &vote)
	e.line("%svote %s", line, verdict(vote.Granted, err))
}

// departs announces from one scripted member that the process of the other one has exited.
func (e *electionTest) departs(server string, term uint64) {
	e.t.Helper()
	to, _ := e.ids[server].PeerByName(e.real)
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	err := transport.NewGroup(transport.Config{Identity: e.ids[server], Dial: e.net.Dialer(server)}).Depart(ctx, to, term)
	e.line("%s's process has ended, which led in no term beyond %d: %s", server, term, verdict(err == nil, err))
}

func TestElectionAsSeenByAWitness(t *testing.T) {
	testProtocol(t, "witness-election", func(p *protocolTest) {
		e := newElectionTest(p, "w")
		e.title("w has just started, and may have promised something in its run before")
		e.campaign("a", 2, 0)
		time.Sleep(protocolPromise * 9 / 10)
		e.campaign("a", 2, 0)
		time.Sleep(protocolPromise / 10)
		e.title("one heartbeat timeout later")
		e.campaign("a", 2, 0)
		e.heartbeat("a", 2)
		e.title("w has promised a to elect nobody else")
		e.campaign("b", 3, 0)
		e.campaign("b", 3, 1)
		e.title("a hands its leadership to b")
		e.campaign("b", 3, 2)
		e.heartbeat("b", 3)
		e.heartbeat("a", 2)
		e.title("a's process ends, then b's; the first message about b is about an earlier run of it")
		e.departs("a", 2)
		e.campaign("a", 4, 0)
		e.departs("b", 2)
		e.campaign("a", 4, 0)
		e.departs("b", 3)
		e.campaign("a", 4, 0)
		e.title("what b sent before is of no effect any more")
		e.heartbeat("b", 3)
		e.heartbeat("a", 4)
		e.campaign("b", 5, 0)
		e.title("a falls silent")
		time.Sleep(protocolPromise * 9 / 10)
		e.campaign("b", 5, 0)
		time.Sleep(protocolPromise / 10)
		e.campaign("b", 5, 0)
	})
}

func TestElectionOfADataNode(t *testing.T) {
	testProtocol(t, "data-node-election", func(p *protocolTest) {
		e := newElectionTest(p, "a")
		follow := func(from string, term uint64, d time.Duration) { // until a's silence after the start is over
			for range d / (protocolPromise / 10) {
				if _, err := e.peers[from].Heartbeat("a-1", term); err != nil {
					e.t.Error(err)
				}
				time.Sleep(protocolPromise / 10)
			}
		}
		follow("b", 5, 2*protocolPromise)
		e.title("b leads in term 5 and falls silent; w still hears b")
		e.heartbeat("b", 5)
		since := time.Now()
		e.answered("w: pre-vote in term 6")
		e.line("%.1f heartbeat timeouts later:\na asks w: pre-vote in term 6",
			math.Floor(10*time.Since(since).Seconds()/protocolPromise.Seconds())/10)
		follow("b", 5, protocolPromise)
		e.newRequests()
		e.title("b's process ends")
		e.heartbeat("b", 5)
		e.grants("vote", "follow")
		e.departs("b", 5)
		e.answered("b: vote in term 6", "w: vote in term 6", "b: follow in term 6", "w: follow in term 6")
		e.line("%s", e.newRequests())
		testenv.Until(e.t, "a has a lease", func() bool { return e.node.LeaseLeft() > 0 })

		e.title("a hands its leadership to b, which is elected")
		if err := e.node.HandOver(e.t.Context(), "b"); err == nil {
			e.t.Error("b has not campaigned, and yet the hand-over has worked")
		}
		e.line("%s", e.newRequests())
		e.campaign("b", 7, 6)
		e.heartbeat("b", 7)
		time.Sleep(protocolPromise / 10)
		e.newRequests() // heartbeats that a sent as the leader
		e.title("b offers its leadership: late, then in time")
		e.line("late: %s", verdict(true, e.peers["b"].Offer("a-1", 6)))
		e.line("in time: %s", verdict(true, e.peers["b"].Offer("a-1", 7)))
		e.answered("b: vote in term 8 by kineshim-transfer:7", "w: vote in term 8 by kineshim-transfer:7",
			"b: follow in term 8", "w: follow in term 8")
		e.line("%s", e.newRequests())
	})
}
