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
func TestVoteIn_OnlyForAnUpToDateCandidateOfThatTerm(t *testing.T) {
	v := newVoterTest(t)
	v.started.Store(true)
	for name, c := range map[string]struct {
		term, lastTerm, lastIndex uint64
		want                      bool
	}{
		"same log": {6, 5, 10, true}, "later term": {6, 6, 1, true},
		"shorter log": {6, 5, 9, false}, "earlier term": {6, 4, 99, false}, "other election": {7, 5, 10, false},
	} {
		v.candidacy.setRequest(&raft.RequestVoteRequest{
			RPCHeader: v.header("b"), Term: c.term, LastLogTerm: c.lastTerm, LastLogIndex: c.lastIndex,
		})
		if got := v.VoteIn(6); (string(got) == v.ids["b"].ServerID) != c.want {
			t.Errorf("%s: vote for %q", name, got)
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
