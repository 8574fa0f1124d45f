package election

import (
	"time"

	"kineshim/internal/timers"

	"github.com/hashicorp/raft"
)

// heartbeatsPerPromise is the minimum number of heartbeats that a data node sends per promise
// period.
const heartbeatsPerPromise = 5

// alignHeartbeat delays a heartbeat until those to all voters are due, but no longer than Raft
// itself might have waited. Raft's shutdown waits for it.
func (v *Voter) alignHeartbeat(id raft.ServerID) {
	last, ok := v.answered.Load(id)
	if !ok || v.raft == nil {
		return
	}

	due := last.(time.Duration) + v.cfg.Promise/heartbeatsPerPromise
	time.Sleep(timers.Within(min(timers.Every, due-v.cfg.Clock())))
}

// logPosition is what an empty AppendEntries conveys to a follower that is up to date: the end of
// the log and the commit index.
type logPosition struct{ term, end, committed uint64 }

// resendInterval is how often an unchanged position is resent. The response shows that the follower
// is still replicating; see Lease.Behind.
const resendInterval = 250 * time.Millisecond

// knows reports whether a request can be skipped: the follower confirmed the same position a moment
// ago and still answers heartbeats. Raft sends such a request several times a second in case the
// last one was lost.
func (v *Voter) knows(id raft.ServerID, req *raft.AppendEntriesRequest) bool {
	told, ok := v.told.Load(id)
	if !ok || len(req.Entries) > 0 || told != (logPosition{req.Term, req.PrevLogEntry, req.LeaderCommitIndex}) {
		return false
	}
	heard, hears := v.lease.Age(string(id), req.Term)
	confirmed, follows := v.lease.Behind(string(id), req.Term)
	return hears && follows && heard < v.cfg.Promise/heartbeatsPerPromise*3/2 && confirmed < resendInterval
}
