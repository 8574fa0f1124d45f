package election

import (
	"bytes"
	"context"
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"kineshim/internal/record"
	"kineshim/internal/timers"

	"github.com/hashicorp/raft"
)

// A lease trusts the leader's clock. If a hypervisor pauses the leader and stops that clock, the others
// elect a successor, which acknowledges a write. The old leader then resumes with a lease, and would
// answer a read with the previous value.
//
// So a read also waits until another voter has accepted a heartbeat that was sent after the read began.
// With the leader, that is a majority that was still in the leader's term, so there was no successor.

const (
	// standbyTimeout is how long the standby has to answer before the witness is asked too. A witness may
	// be far away, on a metered link.
	standbyTimeout = 20 * time.Millisecond
	// roundPromises limits a round, in promise periods. A voter that is close enough to give a lease
	// answers two heartbeats in that time.
	roundPromises = 2
)

// ErrUnconfirmed means that another server may have been elected.
var ErrUnconfirmed = errors.New("no other voter has confirmed that this server is still the leader")

// round is the reads that share a heartbeat. Rounds run one after another, and a read joins one that
// hasn't begun. That sequence, and no clock, orders reads and heartbeats.
type round struct {
	// wanted is set by the first read that joins.
	wanted atomic.Bool
	// term is this server's term when the round began.
	term uint64

	once sync.Once
	done chan struct{}
	// acceptedIn is the term of the accepted heartbeat, or 0. Read it once done is closed.
	acceptedIn uint64
}

func newRound() *round { return &round{done: make(chan struct{})} }

// end releases the round's reads. Only its first call has an effect.
func (r *round) end(acceptedIn uint64) {
	r.once.Do(func() {
		r.acceptedIn = acceptedIn
		close(r.done)
	})
}

// confirmations has the round that began last, and the one that reads join.
type confirmations struct {
	current, next atomic.Pointer[round]
	// nextIsWanted gets one value for each round.
	nextIsWanted chan struct{}
}

func newConfirmations() *confirmations {
	c := &confirmations{nextIsWanted: make(chan struct{}, 1)}
	c.current.Store(newRound())
	c.next.Store(newRound())
	return c
}

// Confirm returns nil once another voter has accepted a heartbeat of the term that was sent during this
// call. It fails with ErrUnconfirmed or ctx's error. It allocates nothing.
func (v *Voter) Confirm(ctx context.Context, term uint64) error {
	r := v.confirmations.next.Load()
	if !r.wanted.Load() && r.wanted.CompareAndSwap(false, true) {
		v.confirmations.nextIsWanted <- struct{}{}
	}

	select {
	case <-r.done:
	case <-ctx.Done():
		return ctx.Err()
	}
	if r.acceptedIn != term {
		return ErrUnconfirmed
	}
	return nil
}

// RunConfirmations sends the heartbeats that Confirm waits for, until ctx is done.
func (v *Voter) RunConfirmations(ctx context.Context) {
	standby, witness := v.newHeartbeatSender(record.Data), v.newHeartbeatSender(record.Witness)
	var senders sync.WaitGroup
	defer senders.Wait()
	senders.Go(func() { standby.run(ctx) })
	senders.Go(func() { witness.run(ctx) })

	c := v.confirmations
	for {
		select {
		case <-c.nextIsWanted:
		case <-ctx.Done():
			c.next.Load().end(0) // all later reads join it, and fail
			return
		}

		runtime.Gosched() // lets reads that are ready to run join: a round costs more CPU time than a read
		r := c.next.Swap(newRound())
		r.term = v.raft.CurrentTerm()
		c.current.Store(r)
		v.runRound(ctx, r, standby, witness)
		r.end(0)
	}
}

// runRound returns when a voter has accepted a heartbeat for the round, or none will. Each voter is asked
// at most once: Raft's own requests count too, and serve as retries.
func (v *Voter) runRound(ctx context.Context, r *round, standby, witness *heartbeatSender) {
	deadline := v.cfg.Clock() + roundPromises*v.cfg.Promise
	check := time.NewTimer(standbyTimeout - standby.unansweredFor())
	defer check.Stop()

	// A sender receives once its previous heartbeat is over. A nil channel blocks forever.
	toStandby, toWitness := standby.rounds, chan *round(nil)
	standbyIsLate := false
	for {
		select {
		case toStandby <- r:
			toStandby = nil
		case toWitness <- r:
			toWitness = nil
		case <-check.C:
			if v.mayAppend(r.term) != nil || v.cfg.Clock() > deadline {
				return
			}
			if !standbyIsLate {
				standbyIsLate, toWitness = true, witness.rounds
			}
			check.Reset(answerPoll)
		case <-r.done:
			return
		case <-ctx.Done():
			return
		}
	}
}

// heartbeatSender sends the heartbeats of rounds to the other voter with a role, one at a time.
type heartbeatSender struct {
	voter  *Voter
	role   record.Role
	rounds chan *round
	// sentAt is when the last heartbeat was sent; 0 once it is accepted, or may be repeated.
	sentAt atomic.Int64
}

func (v *Voter) newHeartbeatSender(role record.Role) *heartbeatSender {
	return &heartbeatSender{voter: v, role: role, rounds: make(chan *round)}
}

func (s *heartbeatSender) run(ctx context.Context) {
	cfg := &s.voter.cfg
	for {
		var r *round
		select {
		case r = <-s.rounds:
		case <-ctx.Done():
			return
		}

		s.sentAt.Store(int64(cfg.Clock()))
		accepted := s.send(r.term)
		if !accepted { // dial a voter that is down no more often than Raft does
			timers.Sleep(ctx, cfg.Promise/heartbeatsPerPromise)
		}

		s.sentAt.Store(0)
		if accepted {
			r.end(r.term)
		}
	}
}

// send reports whether the voter has accepted a heartbeat. It drops errors, which Raft's own heartbeats
// meet and log too.
func (s *heartbeatSender) send(term uint64) bool {
	v := s.voter
	other, ok := v.cfg.OtherVoter(s.role)
	if !ok || v.mayAppend(term) != nil {
		return false
	}

	id := raft.ServerID(other.ServerID)
	req := raft.AppendEntriesRequest{RPCHeader: v.header(), Term: term}
	//lint:ignore SA1019 see readMark
	req.Leader = readMark
	var resp raft.AppendEntriesResponse
	err := v.again(func() error { return v.NetworkTransport.AppendEntries(id, raft.ServerAddress(id), &req, &resp) })
	return err == nil && v.accepts(id, &req, &resp)
}

func (s *heartbeatSender) unansweredFor() time.Duration {
	sentAt := time.Duration(s.sentAt.Load())
	if sentAt == 0 {
		return 0
	}
	return s.voter.cfg.Clock() - sentAt
}

// readMark marks the heartbeats of rounds, in a field that Raft reads only if RPCHeader.Addr is empty. No
// lease relies on them, so they needn't renew a promise. If they did, a busy primary would be replaced
// later than an idle one. A voter that ignores the mark is just as safe.
var readMark = []byte("kineshim-read")

// answerForReads answers a marked heartbeat instead of Raft, and reports whether it did.
func (v *Voter) answerForReads(rpc raft.RPC, req *raft.AppendEntriesRequest) bool {
	//lint:ignore SA1019 see readMark
	if !bytes.Equal(req.Leader, readMark) {
		return false
	}

	term := v.raft.CurrentTerm()
	rpc.Respond(&raft.AppendEntriesResponse{RPCHeader: v.header(), Term: term, Success: term == req.Term}, nil)
	return true
}
