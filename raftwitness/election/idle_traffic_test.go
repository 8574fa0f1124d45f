package election

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// leadingVoter is a voter without a network that leads term 5 in a synctest bubble.
func leadingVoter() (*Voter, *fakeRaft) {
	began, leader := time.Now(), &fakeRaft{state: raft.Leader, term: 5, last: 10, logTerm: 5}
	v := newSilentVoter(nil, 500*time.Millisecond, func() time.Duration { return time.Since(began) })
	v.raft = leader
	return v, leader
}

func TestHeartbeats_AreAligned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // begins on a beat
		v, leader := leadingVoter()
		began := time.Now()
		leaves := func(id raft.ServerID, due, want time.Duration) {
			t.Helper()
			time.Sleep(due - time.Since(began))
			v.alignHeartbeat(id)
			v.answered.Store(id, v.cfg.Clock())
			if at := time.Since(began); at != want {
				t.Errorf("the heartbeat to %s, due after %v, leaves after %v, want %v", id, due, at, want)
			}
		}
		const ms = time.Millisecond
		leaves("b", 10*ms, 10*ms) // the first one leaves at once
		leaves("w", 20*ms, 20*ms)
		leaves("b", 70*ms, 100*ms)
		leaves("w", 100*ms, 100*ms)
		leaves("b", 151*ms, 200*ms)
		leaves("w", 201*ms, 201*ms) // 100 ms after the last, as late as Raft itself would send it

		time.Sleep(60 * ms)
		time.AfterFunc(ms, func() { leader.set(raft.Follower, 5) })
		err := v.AppendEntries("w", "w", &raft.AppendEntriesRequest{Term: 5}, &raft.AppendEntriesResponse{})
		if !errors.Is(err, errDeposed) {
			t.Errorf("after stepping down during the delay, AppendEntries() = %v, want %v", err, errDeposed)
		}
	})
}

// There is no network, so a request that is sent panics.
func TestAppendEntries_SkipsConfirmedPosition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v, _ := leadingVoter()
		repeated := func() *raft.AppendEntriesRequest {
			return &raft.AppendEntriesRequest{Term: 5, PrevLogEntry: 10, PrevLogTerm: 5, LeaderCommitIndex: 9}
		}
		confirm := func() {
			v.lease.Contacted("b", 5, v.cfg.Clock())
			v.lease.Followed("b", 5, v.cfg.Clock())
			v.told.Store(raft.ServerID("b"), logPosition{5, 10, 9})
		}
		if v.knows("b", repeated()) {
			t.Error("a follower that has confirmed nothing isn't told")
		}
		time.Sleep(time.Second)
		confirm()
		var resp raft.AppendEntriesResponse
		if err := v.AppendEntries("b", "b", repeated(), &resp); err != nil || !resp.Success || resp.Term != 5 {
			t.Errorf("known: %+v, %v", resp, err)
		}
		for why, change := range map[string]func(*raft.AppendEntriesRequest){
			"more is committed": func(r *raft.AppendEntriesRequest) { r.LeaderCommitIndex = 10 },
			"another term":      func(r *raft.AppendEntriesRequest) { r.Term = 6 },
			"a new entry":       func(r *raft.AppendEntriesRequest) { r.Entries = []*raft.Log{{Index: 11}} },
			"a later end":       func(r *raft.AppendEntriesRequest) { r.PrevLogEntry = 11 },
			"a heartbeat":       func(r *raft.AppendEntriesRequest) { r.PrevLogEntry, r.PrevLogTerm = 0, 0 },
		} {
			r := repeated()
			if change(r); v.knows("b", r) {
				t.Errorf("not sent: %s", why)
			}
		}
		time.Sleep(160 * time.Millisecond)
		if v.knows("b", repeated()) {
			t.Error("a follower that doesn't answer heartbeats isn't told")
		}
		v.lease.Contacted("b", 5, v.cfg.Clock())
		if !v.knows("b", repeated()) {
			t.Error("told again too soon")
		}
		time.Sleep(resendInterval - 160*time.Millisecond)
		v.lease.Contacted("b", 5, v.cfg.Clock())
		if v.knows("b", repeated()) {
			t.Error("never told again")
		}
	})
}

// A follower whose connection has broken may have been restarted, and have forgotten what is
// committed.
func TestAppendEntries_ResendsAfterConnectionFailure(t *testing.T) {
	v := newVoterTest(t)
	v.raft.set(raft.Leader, 5)
	b := raft.ServerID(v.ids["b"].ServerID) // nobody listens there
	v.told.Store(b, logPosition{5, 10, 9})
	err := v.AppendEntries(b, raft.ServerAddress(b), &raft.AppendEntriesRequest{RPCHeader: v.header("a"), Term: 5},
		&raft.AppendEntriesResponse{})
	if _, known := v.told.Load(b); err == nil || errors.Is(err, errDeposed) || known {
		t.Errorf("after %v, it still counts as told", err)
	}
}
