package election

import (
	"testing"

	"github.com/hashicorp/raft"
)

func TestAnswerHeartbeat_OnlyWhileStoringForTheSameLeaderAndStoredTerm(t *testing.T) {
	type command func(*voterTest) any
	entries := func(from string, term uint64) command {
		return func(v *voterTest) any {
			return &raft.AppendEntriesRequest{RPCHeader: v.header(from), Term: term, PrevLogEntry: 10, PrevLogTerm: 5}
		}
	}
	heartbeat := func(term uint64) command {
		return func(v *voterTest) any { return &raft.AppendEntriesRequest{RPCHeader: v.header("b"), Term: term} }
	}
	vote := func(v *voterTest) any { return &raft.RequestVoteRequest{RPCHeader: v.header("w"), Term: 6} }
	for name, c := range map[string]struct {
		busyWith, next command
		state          raft.RaftState
		want           bool
	}{
		"same leader":         {entries("b", 5), heartbeat(5), raft.Follower, true},
		"not a heartbeat":     {entries("b", 5), entries("b", 5), raft.Follower, false},
		"storing a vote":      {vote, heartbeat(5), raft.Follower, false},
		"storing a new term":  {entries("b", 6), heartbeat(6), raft.Follower, false},
		"following another":   {entries("w", 6), heartbeat(5), raft.Follower, false},
		"leader of old term":  {entries("b", 4), heartbeat(4), raft.Follower, false},
		"already a candidate": {entries("b", 5), heartbeat(5), raft.Candidate, false},
	} {
		t.Run(name, func(t *testing.T) {
			v := newVoterTest(t)
			v.silenceOver()
			v.raft.set(c.state, 5)
			answers := make(chan raft.RPCResponse, 1)
			got := v.answerHeartbeat(raft.RPC{Command: c.next(v), RespChan: answers}, raft.RPC{Command: c.busyWith(v)})
			if got != c.want || got != (len(answers) == 1) {
				t.Errorf("reported %v, with %d answers", got, len(answers))
			}
			if got && v.vote("w", 6, nil) {
				t.Error("the answer came without a promise")
			}
		})
	}
}

// Raft grants a stored vote again after a restart, without checking the candidate's log.
func TestVote_InTheStoredTermRequiresAnUpToDateLog(t *testing.T) {
	v := newVoterTest(t)
	v.silenceOver()
	v.raft.set(raft.Follower, 6)
	for name, c := range map[string]struct {
		lastTerm, lastIndex uint64
		want                bool
	}{
		"same log": {5, 10, true}, "later term": {6, 1, true}, "shorter log": {5, 9, false}, "earlier term": {4, 99, false},
	} {
		why := v.refuse(&raft.RequestVoteRequest{
			RPCHeader: v.header("b"), Term: 6, LastLogTerm: c.lastTerm, LastLogIndex: c.lastIndex,
		})
		if (why == "") != c.want {
			t.Errorf("%s: refused because it %q", name, why)
		}
	}
}

func TestPreVote_RefusedToARivalJustAfterAVote(t *testing.T) {
	v := newVoterTest(t)
	v.silenceOver()
	if !v.vote("b", 6, nil) || v.preVote("w", 7, 10, 5) || !v.preVote("b", 7, 10, 5) || !v.preVote("w", 7, 11, 5) {
		t.Error("only b and a rival with a longer log may campaign")
	}
	if v.clock.at += v.cfg.Promise; !v.preVote("w", 7, 10, 5) {
		t.Error("still refused, although b has not become the leader")
	}
}
