package election

import (
	"time"

	"github.com/hashicorp/raft"
)

// answerHeartbeat answers a heartbeat while Raft is storing what the same leader has sent, and
// reports whether it did. A lease relies on the promise alone, which needs no disk.
func (v *Voter) answerHeartbeat(rpc, busyWith raft.RPC) bool {
	req, ok := rpc.Command.(*raft.AppendEntriesRequest)
	if !ok || !namesNoEntry(req) {
		return false
	}
	var leader []byte
	var term uint64
	switch busy := busyWith.Command.(type) {
	case *raft.AppendEntriesRequest:
		leader, term = busy.ID, busy.Term
	case *raft.InstallSnapshotRequest:
		leader, term = busy.ID, busy.Term
	default: // a vote in progress may be about to supersede the heartbeat's term
		return false
	}
	if req.Term != term || string(req.ID) != string(leader) || term < v.raft.CurrentTerm() {
		return false
	}
	// In this order: if Raft campaigns by its own timer after the check, the promise stops its requests.
	// The term must be stored, because the leader concludes that from the answer.
	v.promise.To(string(req.ID), term)
	if v.raft.State() != raft.Follower || v.raft.CurrentTerm() != term {
		return false
	}
	rpc.Respond(&raft.AppendEntriesResponse{
		RPCHeader: v.header(), Term: term, LastLog: v.raft.LastIndex(), Success: true,
	}, nil)
	return true
}

// lateFactor times its usual latency is how long a voter may be silent before Raft finds out.
// That covers two retransmissions by TCP.
const lateFactor = 8

// pendingHeartbeat is a heartbeat whose answer has not been reported to Raft yet.
type pendingHeartbeat struct {
	term uint64
	// resp and err are set when done is closed.
	done chan struct{}
	resp raft.AppendEntriesResponse
	err  error
}

// heartbeatSlowVoter sends a heartbeat, or continues to wait for the last one. While the answer
// isn't overdue, it tells Raft that the voter has answered. Otherwise Raft would step down whenever
// its only follower is more than a promise away, or a packet is lost. Only real answers extend the
// lease or commit entries.
func (v *Voter) heartbeatSlowVoter(id raft.ServerID, target raft.ServerAddress, req raft.AppendEntriesRequest,
	resp *raft.AppendEntriesResponse,
) error {
	stored, _ := v.pending.LoadAndDelete(id)
	h, ok := stored.(*pendingHeartbeat)
	if !ok || h.term != req.Term || h.succeeded() {
		h = &pendingHeartbeat{term: req.Term, done: make(chan struct{})}
		v.background.Go(func() {
			defer close(h.done)
			h.err = v.appendEntries(id, target, &req, &h.resp)
		})
	}
	t := time.NewTimer(v.cfg.Promise / 4)
	defer t.Stop()
	select {
	case <-h.done:
	case <-t.C:
		if !v.latencies.isOverdue(id) {
			v.pending.Store(id, h)
			*resp = raft.AppendEntriesResponse{Term: h.term, Success: true}
			return nil
		}
		<-h.done
	}
	*resp = h.resp
	return h.err
}

func (h *pendingHeartbeat) succeeded() bool {
	select {
	case <-h.done:
		return h.err == nil
	default:
		return false
	}
}

// isSlow reports whether heartbeats to the voter need heartbeatSlowVoter.
func (v *Voter) isSlow(id raft.ServerID) bool {
	_, pending := v.pending.Load(id)
	return pending || lateFactor*v.latencies.of(id).estimate > v.cfg.Promise
}

// Close closes the transport, and waits for requests in progress, which end with its timeout.
func (v *Voter) Close() error {
	v.closing.Lock()
	v.closed = true
	v.closing.Unlock()
	defer v.background.Wait()
	return v.NetworkTransport.Close()
}
