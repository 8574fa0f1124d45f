// Package election decides which candidate a voter supports, when it campaigns, and how long a
// leader may answer clients.
package election

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"kineshim/internal/record"
	"kineshim/raftwitness/transport"

	"github.com/hashicorp/raft"
)

// Voter sits between this server's Raft and the others'. It sends through hashicorp's
// NetworkTransport, and adds what leases need and hashicorp/raft doesn't have:
//
//   - It records when each successful AppendEntries was sent; see Lease.
//   - It confirms for each batch of reads that this server still leads; see confirmation.go.
//   - It keeps promises exactly. A vote is refused until the promise to a leader expires, and
//     granted immediately afterward. (hashicorp/raft refuses until its own, randomized election
//     timer has fired.) Its own candidacy keeps them too. (A hashicorp/raft candidate that was
//     offered the leadership answers the winner of that term with success, and yet keeps
//     campaigning.)
//   - On proof that the leader's process has exited, it drops the promise and campaigns at once;
//     see Promise.
//   - It grants no votes for one promise period after startup, because its previous run may have
//     made a promise.
//   - A vote request for a leadership transfer overrides promises only in the term that follows the
//     one whose lease the old leader has forfeited. (In hashicorp/raft, a TimeoutNow that arrives
//     late overrides them in any term.)
//   - It keeps the snapshots of a leader from rolling this server back; see trim and holds.
//   - On a data node, it accepts only what a data node has written; see signed_log.go.
//   - Its heartbeats to all voters are sent together, and it doesn't repeat what a follower has
//     just confirmed; see idle_traffic.go.
//   - Its elections and heartbeats allow for slow disks and links; see candidacy.go and
//     heartbeats.go.
//
// Requests reach Raft one at a time, each after the last has been answered, heartbeats included. A
// heartbeat that is processed during an election could confirm the leader of a term that this voter
// has just left. The one exception is answerHeartbeat.
type Voter struct {
	*raft.NetworkTransport
	cfg   Config
	lease *Lease
	// confirmations has the reads that wait for a heartbeat.
	confirmations *confirmations
	// silentUntil is the end of the startup silence, during which no votes are granted.
	silentUntil time.Duration
	promise     *Promise
	out         chan raft.RPC
	// raft is set before Run begins, and before started.
	raft    raftState
	started atomic.Bool
	// transfer is 1 + the term whose leader told this server to campaign; 0: none did.
	transfer       atomic.Uint64
	acceptedOffers atomic.Uint64
	// answered maps each server ID to the send time of the last AppendEntries that it answered,
	// successfully or not.
	answered sync.Map
	// told maps each server ID to the logPosition that it last confirmed; see knows.
	told sync.Map
	// pending maps server IDs to *pendingHeartbeat.
	pending sync.Map
	// background has the requests that Raft no longer waits for.
	background sync.WaitGroup
	// closing guards closed. Raft's shutdown doesn't wait for a leadership transfer, so TimeoutNow may
	// run during Close, and must not add to background then.
	closing   sync.Mutex
	closed    bool
	latencies latencies
	candidacy candidacy
	// early and queued belong to Run. queued has the requests that arrived while Raft was busy, at
	// most one per connection.
	early  earlyElection
	queued []raft.RPC
}

// Config configures a Voter. Functions may be called by several goroutines.
type Config struct {
	Transport *raft.NetworkTransport
	// Promise is how long a voter refuses to vote for other servers after it has heard from a leader.
	Promise time.Duration
	// Clock must keep running while the machine is suspended.
	Clock func() time.Duration
	// Campaigns: this server wants to lead, and campaigns as soon as it may.
	Campaigns bool
	// Others returns the server IDs of the other voters.
	Others func() []raft.ServerID
	// OtherVoter returns the other voter with a role.
	OtherVoter func(record.Role) (record.Member, bool)
	// IsVoid reports that a server isn't a voter anymore, so that no lease relies on it.
	IsVoid func(server string) bool
	// Stored is called when a server has stored the term and all entries up to held, while entries up
	// to commit are committed.
	Stored func(server string, term, held, commit uint64)
	// Applied returns the last entry that this server has applied, in this run or an earlier one.
	Applied func() uint64
	// OnConflict is called when a current leader has other entries than those committed here.
	OnConflict func(leader string)
	// Stalled reports that the Raft log has been blocked for too long for a leader.
	Stalled func() bool
	// WriteTime is how long the last write to this server's disk took.
	WriteTime func() time.Duration
	// Signatures are for a data node; nil: sign nothing and accept everything.
	Signatures Signatures
	Departures <-chan transport.Departure
	Log        *slog.Logger
}

// answerPoll is how often a leader checks whether a follower answers again.
const answerPoll = 20 * time.Millisecond

// ConnectionPool limits the idle connections to each other voter.
const ConnectionPool = 3

// New returns a Voter. Use it as Raft's transport, then call Start and Run.
func New(cfg Config) *Voter {
	return &Voter{
		NetworkTransport: cfg.Transport, cfg: cfg, lease: NewLease(cfg.Promise, cfg.Clock),
		confirmations: newConfirmations(), silentUntil: cfg.Clock() + cfg.Promise,
		promise: NewPromise(cfg.Promise, cfg.Clock), out: make(chan raft.RPC), latencies: latencies{now: cfg.Clock},
	}
}

// Start gives the voter its Raft, and the store with Raft's log.
func (v *Voter) Start(r *raft.Raft, log raft.LogStore) {
	v.raft = raftWithLog{r, log, r.ReloadableConfig()}
	v.started.Store(true)
	v.AdaptTimeout()
}

// Lease returns the lease that this server holds while it is the leader.
func (v *Voter) Lease() *Lease { return v.lease }

// PromisedTo is the leader that this voter last heard from; "" if there is none, or if its process
// has exited.
func (v *Voter) PromisedTo() string { return v.promise.Holder() }

// DepartedUpTo returns the newest term in which the server's exited process may have led; 0 if this
// voter has received no notice.
func (v *Voter) DepartedUpTo(server string) uint64 { return v.promise.DepartedUpTo(server) }

// WasOffered reports whether this server began the current term because the last leader told it to.
func (v *Voter) WasOffered() bool { return v.transfer.Load() == v.raft.CurrentTerm() }

// AcceptedOffers counts the offers of this server's leadership that another voter has accepted.
func (v *Voter) AcceptedOffers() uint64 { return v.acceptedOffers.Load() }

// Consumer returns the channel from which Raft receives requests.
func (v *Voter) Consumer() <-chan raft.RPC { return v.out }

// SetHeartbeatHandler does nothing: heartbeats are queued like other requests.
func (v *Voter) SetHeartbeatHandler(func(raft.RPC)) {}

// AppendEntriesPipeline is not supported: the record changes rarely.
func (v *Voter) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

// errStalled: this leader stays silent, so that the other voters elect another.
var errStalled = errors.New("the disk hasn't accepted an entry of the Raft log for too long")

// errDeposed is returned for a request of a term in which this server no longer leads. Raft logs it
// during many handovers, although nothing has failed. But an unsuccessful response instead could make
// Raft step down in its next term as leader.
var errDeposed = errors.New("this server is no longer the leader")

func (v *Voter) leadsIn(term uint64) bool {
	return v.raft.State() == raft.Leader && v.raft.CurrentTerm() == term
}

// AppendEntries sends a heartbeat or entries. A success extends the lease.
func (v *Voter) AppendEntries(id raft.ServerID, target raft.ServerAddress, req *raft.AppendEntriesRequest,
	resp *raft.AppendEntriesResponse) error {
	if namesNoEntry(req) {
		v.alignHeartbeat(id)
	}

	if err := v.mayAppend(req.Term); err != nil {
		return err
	}
	if v.knows(id, req) {
		*resp = raft.AppendEntriesResponse{Term: req.Term, Success: true}
		return nil
	}
	if namesNoEntry(req) && v.isSlow(id) {
		return v.heartbeatSlowVoter(id, target, *req, resp)
	}
	return v.appendEntries(id, target, req, resp)
}

// mayAppend returns why this server must send no heartbeats or entries of the term.
func (v *Voter) mayAppend(term uint64) error {
	// Raft stops replicating only once it has stored the newer term, which a failed disk prevents. Each
	// request would renew the promise of a voter that is still in the old term, and block all elections.
	if v.raft != nil && !v.leadsIn(term) {
		return errDeposed
	}
	if v.cfg.Stalled != nil && v.cfg.Stalled() {
		return errStalled
	}
	return nil
}

// accepts reports whether the response is that of a voter that is still in the request's term.
func (v *Voter) accepts(id raft.ServerID, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) bool {
	return resp.Success && resp.Term == req.Term && !v.isVoid(id)
}

func (v *Voter) appendEntries(id raft.ServerID, target raft.ServerAddress, req *raft.AppendEntriesRequest,
	resp *raft.AppendEntriesResponse,
) error {
	sent := v.cfg.Clock()
	waiting := v.confirmations.current.Load() // before the request is sent
	var end uint64
	if v.raft != nil {
		end = v.raft.LastIndex()
	}
	if err := v.signEntries(req.Entries); err != nil {
		return err
	}
	send := func() error { return v.NetworkTransport.AppendEntries(id, target, req, resp) }
	var err error
	if namesNoEntry(req) {
		err = v.timed(id, send)()
	} else {
		err = v.replicate(id, req.Term, send)
	}
	if err == nil {
		v.answered.Store(id, sent)
	} else {
		v.told.Delete(id) // it may have been restarted
	}
	if err == nil && v.accepts(id, req, resp) {
		v.lease.Contacted(string(id), req.Term, sent)
		waiting.end(req.Term) // after the lease is renewed, which the reads check next
		v.lease.Holds(string(id), req.Term, lastEntry(req))
		if !namesNoEntry(req) && lastEntry(req) >= end {
			v.lease.Followed(string(id), req.Term, sent)
			v.told.Store(id, logPosition{req.Term, lastEntry(req), req.LeaderCommitIndex})
		}
		if v.cfg.Stored != nil && v.raft != nil {
			v.cfg.Stored(string(id), req.Term, lastEntry(req), v.raft.CommitIndex())
		}
	}
	return err
}

// replicate sends entries, and repeats the same request if it times out while the follower answers
// heartbeats. Raft would add newer entries to each attempt, so a disk that is slower than the timeout
// would never confirm any.
func (v *Voter) replicate(id raft.ServerID, term uint64, send func() error) error {
	for began := v.cfg.Clock(); ; {
		sent := v.cfg.Clock()
		err := v.again(send) // Raft itself would repeat it only after its CommitTimeout
		if err == nil {
			return nil
		}
		failed := v.cfg.Clock()
		if !v.awaitAnswer(id, term, sent) || failed-sent < v.cfg.Promise || failed-began > maxDiskWait {
			return err
		}
	}
}

func (v *Voter) isVoid(id raft.ServerID) bool { return v.cfg.IsVoid != nil && v.cfg.IsVoid(string(id)) }

// awaitAnswer waits until the follower answers a request that was sent after the given time, or
// until this server no longer leads. After each failure, hashicorp/raft waits twice as long before
// it sends entries again, up to 10 s. So a follower that was down for a few seconds would get no
// entries for as long again, though it answered heartbeats.
//
// An answer that names a later term counts too. Raft ignores it in heartbeats, and steps down only
// if it is the response to a request with entries.
func (v *Voter) awaitAnswer(id raft.ServerID, term uint64, after time.Duration) (answered bool) {
	for v.raft != nil && v.leadsIn(term) && !v.isVoid(id) {
		if sent, ok := v.answered.Load(id); ok && sent.(time.Duration) > after {
			return true
		}
		time.Sleep(answerPoll)
	}
	return false
}

// Two fields that are not otherwise used carry the term of a leadership transfer: RPCHeader.Addr of
// TimeoutNow, and Candidate of RequestVote, which only Raft protocol versions below 3 read.
var transferMark = []byte("kineshim-transfer:")

func markTransfer(term uint64) []byte { return strconv.AppendUint(bytes.Clone(transferMark), term, 10) }

func readTransfer(b []byte) (term uint64, ok bool) {
	s, ok := bytes.CutPrefix(b, transferMark)
	if !ok {
		return 0, false
	}
	term, err := strconv.ParseUint(string(s), 10, 64)
	return term, err == nil
}

// TimeoutNow offers this server's leadership to another voter.
func (v *Voter) TimeoutNow(id raft.ServerID, target raft.ServerAddress, req *raft.TimeoutNowRequest,
	resp *raft.TimeoutNowResponse) error {
	// Only the leader of a term may offer it. Raft may get here long after it has stepped down, in
	// another's term.
	term := v.raft.CurrentTerm()
	if !v.leadsIn(term) {
		return errors.New("offer leadership: this server is no longer the leader")
	}
	v.lease.Forfeit(term) // before anyone may act on the offer
	r := *req
	r.RPCHeader.Addr = markTransfer(term)
	// Raft rejects proposals until this returns, so don't wait for the transport's timeout.
	limit := time.NewTimer(2*v.cfg.Promise + lateFactor*v.latencies.of(id).estimate)
	defer limit.Stop()
	var answer raft.TimeoutNowResponse
	result := make(chan error, 1)
	v.closing.Lock()
	if v.closed {
		v.closing.Unlock()
		return raft.ErrTransportShutdown
	}
	v.background.Go(func() {
		result <- v.again(func() error { return v.NetworkTransport.TimeoutNow(id, target, &r, &answer) })
	})
	v.closing.Unlock()
	select {
	case err := <-result:
		if *resp = answer; err == nil {
			v.acceptedOffers.Add(1)
		}
		return err
	case <-limit.C:
		return errors.New("offer leadership: no response")
	}
}

// RequestVote asks another voter for its vote, unless a promise forbids that.
func (v *Voter) RequestVote(id raft.ServerID, target raft.ServerAddress, req *raft.RequestVoteRequest,
	resp *raft.RequestVoteResponse) error {
	r := *req
	send := v.timed(id, func() error { return v.NetworkTransport.RequestVote(id, target, &r, resp) })
	if t := v.transfer.Load(); r.LeadershipTransfer && r.Term == t {
		//lint:ignore SA1019 Raft itself doesn't use the field anymore
		r.Candidate = markTransfer(t - 1)
		return v.askForVote(id, r.Term, send)
	}
	return v.askForVote(id, r.Term, v.unlessPromised(r.Term, send))
}

var errPromised = errors.New("bound by a promise")

// unlessPromised sends a candidate's request unless this voter has promised its vote to a leader,
// perhaps since the last attempt.
func (v *Voter) unlessPromised(term uint64, send func() error) func() error {
	return func() error {
		if why := v.promise.Forbids(string(v.LocalAddr())); why != "" {
			return fmt.Errorf("campaign in term %d: %w: %s", term, errPromised, why)
		}
		return send()
	}
}

// RequestPreVote asks another voter whether it would vote for this server.
func (v *Voter) RequestPreVote(id raft.ServerID, target raft.ServerAddress, req *raft.RequestPreVoteRequest,
	resp *raft.RequestPreVoteResponse) error {
	send := v.timed(id, func() error { return v.NetworkTransport.RequestPreVote(id, target, req, resp) })
	err := v.again(v.unlessPromised(req.Term, send))
	if err == nil && v.yields() {
		resp.Granted = false
	}
	if err == nil && resp.Granted && v.started.Load() && v.raft.State() == raft.Candidate {
		v.candidacy.backedBy(id, req.Term)
		if req.Term > v.raft.CurrentTerm() { // Raft is about to store its vote, with the timer running
			v.setTimeoutAtLeast(ownVoteTime, true)
			time.Sleep(reloadTime)
		}
	}
	return err
}

// again retries a request that fails immediately, on each pooled connection and then on a new one.
// If the other voter has restarted since they were last used, all of them are broken, and each
// would cost an election timeout.
func (v *Voter) again(ask func() error) error {
	start := v.cfg.Clock()
	err := ask()
	for i := 0; i < ConnectionPool && err != nil && v.cfg.Clock() < start+v.cfg.Promise/4; i++ {
		err = ask()
	}
	return err
}

// Run forwards requests to Raft, and acts on departures and on a silent leader, until ctx is done
// or done is closed.
func (v *Voter) Run(ctx context.Context, done <-chan struct{}) {
	tick := time.NewTimer(checkEvery)
	defer tick.Stop()
	defer v.early.wait()
	if !v.cfg.Campaigns {
		tick.Stop()
	}
	for {
		if len(v.queued) > 0 && ctx.Err() == nil {
			rpc := v.queued[0]
			v.queued = slices.Delete(v.queued, 0, 1)
			v.handle(ctx, done, rpc)
			continue
		}
		select {
		case rpc := <-v.NetworkTransport.Consumer():
			v.handle(ctx, done, rpc)
		case d := <-v.cfg.Departures:
			v.depart(ctx, done, d)
		case <-tick.C:
			v.checkLeader(ctx, done)
			tick.Reset(v.nextCheck())
		case <-ctx.Done():
			return
		case <-done:
			return
		}
	}
}

func (v *Voter) handle(ctx context.Context, done <-chan struct{}, rpc raft.RPC) {
	switch req := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		if v.answerForReads(rpc, req) {
			return
		}
		if err := v.checkEntries(req.Entries); err != nil {
			// A deposed leader may have such entries, since it doesn't know that they were overwritten.
			if errors.Is(err, errConflict) && req.Term >= v.raft.CurrentTerm() && v.cfg.OnConflict != nil {
				v.cfg.OnConflict(string(req.ID))
			}
			rpc.Respond(nil, err)
			return
		}
		if req.Term >= v.raft.CurrentTerm() { // before Raft can answer: the leader may count on it from then on
			v.promise.To(string(req.ID), req.Term)
			v.candidacy.decide(req.Term)
			if v.cfg.Stored != nil { // a leader has every entry that it reports as committed
				v.cfg.Stored(string(req.ID), req.Term, req.LeaderCommitIndex, req.LeaderCommitIndex)
			}
		}
		v.trim(req)
	case *raft.InstallSnapshotRequest:
		if v.holds(req) {
			v.acknowledge(ctx, done, rpc, req)
			return
		}
		if err := v.checkSnapshot(&rpc, req); err != nil {
			rpc.Respond(nil, err)
			return
		}
	case *raft.RequestVoteRequest:
		if why := v.refuse(req); why != "" {
			rpc.Respond(&raft.RequestVoteResponse{RPCHeader: v.header(), Term: v.raft.CurrentTerm()}, nil)
			return
		}
		req.LeadershipTransfer = true // promises are enforced here; Raft checks the term and the log
	case *raft.RequestPreVoteRequest:
		rpc.Respond(v.preVote(req), nil)
		return
	case *raft.TimeoutNowRequest:
		term, ok := readTransfer(req.Addr)
		if !ok || term != v.raft.CurrentTerm() {
			rpc.Respond(nil, fmt.Errorf("the offer of leadership in term %d arrived late, in term %d",
				term, v.raft.CurrentTerm()))
			return
		}
		v.transfer.Store(term + 1)
	}
	v.pass(ctx, done, rpc)
}

// pass gives the request to Raft and waits until it is answered.
func (v *Voter) pass(ctx context.Context, done <-chan struct{}, rpc raft.RPC) {
	answer := make(chan raft.RPCResponse, 1)
	original := rpc.RespChan
	rpc.RespChan = answer
	v.queued = slices.DeleteFunc(v.queued, func(next raft.RPC) bool { return v.answerHeartbeat(next, rpc) })
	for out := v.out; ; {
		select {
		case out <- rpc:
			out = nil
		case a := <-answer:
			if vote, ok := a.Response.(*raft.RequestVoteResponse); ok && vote.Granted {
				v.candidacy.voted(string(rpc.Command.(*raft.RequestVoteRequest).ID), v.cfg.Clock())
			}
			original <- a
			return
		case next := <-v.NetworkTransport.Consumer():
			if !v.answerHeartbeat(next, rpc) {
				v.queued = append(v.queued, next)
			}
		case <-ctx.Done():
			original <- raft.RPCResponse{Error: raft.ErrTransportShutdown}
			return
		case <-done:
			original <- raft.RPCResponse{Error: raft.ErrTransportShutdown}
			return
		}
	}
}

// isSilent reports whether a promise made by the previous run could still be in effect.
func (v *Voter) isSilent() bool { return v.cfg.Clock() < v.silentUntil }

// refuse returns why the vote must not be granted, whatever Raft would decide.
func (v *Voter) refuse(req *raft.RequestVoteRequest) string {
	if v.isSilent() {
		return "started less than a promise ago"
	}
	// Raft grants a stored vote again without comparing the logs. After a crash between the vote's
	// writes, the stored candidate is that of an earlier term.
	if req.Term == v.raft.CurrentTerm() {
		if newer, err := v.compareLog(req.LastLogTerm, req.LastLogIndex); err != nil || newer < 0 {
			return "has a newer log"
		}
	}
	if req.LeadershipTransfer {
		//lint:ignore SA1019 see RequestVote
		if term, ok := readTransfer(req.Candidate); ok && req.Term == term+1 {
			return ""
		}
	}
	return v.bound(string(req.ID))
}

// bound returns why this server can't vote for the candidate; "" if it can.
func (v *Voter) bound(candidate string) string {
	if v.raft.State() == raft.Leader {
		return "leads itself"
	}
	return v.promise.Forbids(candidate)
}

// preVote answers instead of Raft, which would wait for its election timer. It protects nothing;
// the vote does.
func (v *Voter) preVote(req *raft.RequestPreVoteRequest) *raft.RequestPreVoteResponse {
	resp := &raft.RequestPreVoteResponse{RPCHeader: v.header(), Term: v.raft.CurrentTerm()}
	if req.Term < resp.Term || v.isSilent() || v.bound(string(req.ID)) != "" {
		return resp
	}
	if newer, err := v.compareLog(req.LastLogTerm, req.LastLogIndex); err != nil || newer < 0 ||
		newer == 0 && v.expectsLeader(string(req.ID)) {
		return resp
	}
	resp.Term, resp.Granted = req.Term, true
	v.candidacy.preVotedAt.Store(int64(v.cfg.Clock()))
	return resp
}

func (v *Voter) header() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(v.LocalAddr()), Addr: []byte(v.LocalAddr())}
}
