package election

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// hashicorp/raft abandons an election after a fixed time and begins the next term, so if a vote
// takes longer than that, no election ever completes. A Voter changes two things:
//
//   - A candidate stays in its term, and repeats its requests, until it has answers; see
//     awaitedTerm. Until then, neither it nor a voter that has just voted grants a pre-vote to a
//     rival.
//   - The election timeout grows with the measured time of a write and of an answer, so that rival
//     candidates still miss each other.

// maxDiskWait limits how long one request is repeated for a voter whose disk may be slow.
const maxDiskWait = time.Minute

// voteWrites is how many transactions Raft needs for a vote: the term, the vote's term, and the
// candidate.
const voteWrites = 3

// ownVoteTime is how long a candidate may take to store its own vote, even if its last write was
// fast: voteWrites at 500 ms per fsync, and a margin. A slower disk can cost one term.
const ownVoteTime = 4 * time.Second

// reloadTime lets Raft apply a new election timeout before it gets the next event. If both are
// pending, it picks one at random.
const reloadTime = time.Millisecond

// candidacy is the state of this server's elections.
type candidacy struct {
	// preVotedAt is when this voter last granted a pre-vote; 0: never.
	preVotedAt atomic.Int64

	mu sync.Mutex // guards the fields below
	// term is the last term in which this server voted for itself, and since is when it did.
	term  uint64
	since time.Duration
	// answered is the last term in which a voter has answered this server's vote request, and decided
	// the last in which a leader was heard.
	answered, decided uint64
	// backers maps the voters that granted a pre-vote to its term, until they are asked to vote.
	backers map[raft.ServerID]uint64
	// votedFor is the other server that last got this server's vote, at the time votedAt.
	votedFor string
	votedAt  time.Duration
	// restarts counts the restarts of the election timer.
	restarts int
	// longestExtra is the most by which a running election timer may have been extended.
	longestExtra time.Duration
}

func (c *candidacy) decide(term uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.decided = max(c.decided, term)
}

func (c *candidacy) backedBy(id raft.ServerID, term uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.backers == nil {
		c.backers = map[raft.ServerID]uint64{}
	}
	c.backers[id] = term
}

// asked records the outcome of one vote request.
func (c *candidacy) asked(id raft.ServerID, term uint64, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.backers[id] <= term {
		delete(c.backers, id)
	}
	if err == nil {
		c.answered = max(c.answered, term)
	} else if errors.Is(err, errPromised) {
		c.decided = max(c.decided, term)
	}
}

func (c *candidacy) voted(candidate string, at time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.votedFor, c.votedAt = candidate, at
}

// expectsLeader reports whether a server other than the rival is about to win an election, as far as
// this voter knows. A pre-vote for the rival would let it depose the winner.
func (v *Voter) expectsLeader(rival string) bool {
	if v.awaitedTerm() != 0 {
		return true
	}
	c := &v.candidacy
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.votedFor != "" && c.votedFor != rival && v.cfg.Clock() < c.votedAt+v.cfg.Promise
}

// yields reports whether this is a witness that has just granted a data node's pre-vote. On a slow
// link their pre-votes cross, and they would split the vote.
func (v *Voter) yields() bool {
	at := time.Duration(v.candidacy.preVotedAt.Load())
	return !v.cfg.Campaigns && at != 0 && v.cfg.Clock() < at+v.cfg.Promise+2*v.MaxLatency()
}

// VoteIn is storage.Store.VoteIn: it notes when this server begins to vote for itself. It runs on
// Raft's main goroutine, so the state can't change during the call.
func (v *Voter) VoteIn(term uint64) {
	// For any other reason to change the term, Raft becomes a follower first.
	if !v.started.Load() || v.raft.State() != raft.Candidate {
		return
	}
	c := &v.candidacy
	c.mu.Lock()
	defer c.mu.Unlock()
	c.term, c.since = term, v.cfg.Clock()
}

// compareLog returns -1, 0 or 1 if a log that ends with the given entry is older than this server's,
// as new, or newer.
func (v *Voter) compareLog(term, index uint64) (int, error) {
	lastTerm, err := v.raft.lastLogTerm()
	return cmp.Or(cmp.Compare(term, lastTerm), cmp.Compare(index, v.raft.LastIndex())), err
}

// awaitedTerm returns the term in which this server is a candidate that waits for votes; 0 if there
// is none. It waits for the first answer, and then only for voters that have granted their pre-vote,
// since the remaining voter is usually the lost leader.
func (v *Voter) awaitedTerm() uint64 {
	c := &v.candidacy
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.term <= c.decided || v.raft.State() != raft.Candidate || v.cfg.Clock() > c.since+maxDiskWait {
		return 0
	}
	if c.answered < c.term || slices.Contains(slices.Collect(maps.Values(c.backers)), c.term) {
		return c.term
	}
	return 0
}

// askForVote sends a vote request, and keeps Raft's election timer from firing while the term is
// awaited. A voter that was too slow for one attempt answers the next from what it has stored.
func (v *Voter) askForVote(id raft.ServerID, term uint64, send func() error) error {
	pause := v.cfg.Promise / 4 // well below the shortest election timeout
	if v.started.Load() && v.raft.State() == raft.Candidate {
		v.setTimeout(true) // the disk's speed is known now; see ownVoteTime
	}
	result := make(chan error, 1)
	go func() {
		for {
			err := v.again(send)
			v.candidacy.asked(id, term, err)
			if err != nil && v.awaitedTerm() == term {
				time.Sleep(pause)
			}
			if err == nil || v.awaitedTerm() != term {
				result <- err
				return
			}
		}
	}()
	tick := time.NewTicker(pause)
	defer tick.Stop()
	for {
		select {
		case err := <-result:
			if err == nil && v.started.Load() && v.raft.State() == raft.Candidate && v.electionTime() > pause {
				v.setTimeout(true) // the running timer may include the time to connect
			}
			return err
		case <-tick.C:
			if v.awaitedTerm() == term {
				v.setTimeout(true)
			}
		}
	}
}

// electionTime is how long an election takes beyond the promise, estimated from the last write to
// this server's disk and the latency of the other voters.
func (v *Voter) electionTime() time.Duration {
	d := v.MaxLatency()
	if v.cfg.WriteTime != nil {
		d += min(voteWrites*v.cfg.WriteTime(), maxDiskWait)
	}
	return d
}

// AdaptTimeout sets the timeout of Raft's next election. Call it after each write to the disk.
func (v *Voter) AdaptTimeout() { v.setTimeout(false) }

// setTimeout sets Raft's election timeout from electionTime, and may restart a candidate's timer.
func (v *Voter) setTimeout(restart bool) { v.setTimeoutAtLeast(0, restart) }

func (v *Voter) setTimeoutAtLeast(extra time.Duration, restart bool) {
	if !v.started.Load() {
		return
	}
	extra = max(extra, 2*v.electionTime())
	c := &v.candidacy
	c.mu.Lock()
	defer c.mu.Unlock()
	candidate := v.raft.State() == raft.Candidate
	// A timer that was set during a stall of the disk would run for minutes after its end.
	if candidate && c.longestExtra > 2*max(extra, ownVoteTime) && !restart {
		extra, restart = max(extra, ownVoteTime), true
	}
	if restart || !candidate || extra > c.longestExtra {
		c.longestExtra = extra
	}
	c.restarts++
	// Raft restarts the timer only for a timeout that differs from the one that it was started with.
	if err := v.raft.extendElection(extra+time.Duration(c.restarts%1000), restart); err != nil {
		v.cfg.Log.Error("can't set Raft's election timeout", "error", err)
	}
}
