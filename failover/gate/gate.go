// Package gate decides whether this node may answer clients as the primary, where their requests go
// otherwise, and whether it may hold the virtual addresses. Everything here is read on each request.
package gate

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"kineshim/internal/record"
	"kineshim/internal/serving"
)

// What the gate shares with the etcd endpoint.
type (
	Token       = serving.Token
	ClosedError = serving.ClosedError
)

// ErrTokenDead: no response may ever be sent under this token again.
var ErrTokenDead = serving.ErrTokenDead

// ErrNoLease: this primary has had no contact with a majority for so long that another may have
// been elected.
var ErrNoLease = errors.New("this primary has no contact with a majority")

// Voter is the part of the Raft voter that says whether this node may answer.
type Voter interface {
	// Record is the record as applied on this node, which must not be modified, and the log index
	// of its last change.
	Record() (*record.Record, uint64)
	// LeaseLeft is how long this leader may serve without contacting a majority; 0: not at all. It is
	// called on every request.
	LeaseLeft() time.Duration
	// ConfirmLeadership returns nil once a majority shows that this leader had no successor when a request
	// began. peerTerm is the other data node's VotingTerm at some time after that, or 0.
	ConfirmLeadership(ctx context.Context, peerTerm uint64) error
	// VotingTerm is a Raft term after which this node hasn't voted; 0 if it is unknown.
	VotingTerm() uint64
}

// Gate decides whether this node may answer clients as the primary. It is checked after a
// response's data have been read, just before the response is sent.
//
// Only the agent changes it. All methods are safe for concurrent use.
type Gate struct {
	// Confirmed is set once a majority has confirmed the record since this process started. Pairing
	// is set before a proposal to pair, and cleared when its outcome is known.
	Confirmed, Pairing atomic.Bool

	voter Voter
	// latest is the latest epoch that the other data node has reported.
	latest atomic.Uint64

	session atomic.Pointer[gateSession]
	// shut is why no new request may begin; nil if it may.
	shut atomic.Pointer[string]
}

// New returns a closed gate without a session.
func New(voter Voter) *Gate {
	g := &Gate{voter: voter}
	g.Close("starting")
	return g
}

// Sentinel detects that a session of PostgreSQL has ended.
type Sentinel interface {
	// Alive is exact, and costs a system call.
	Alive() bool
	// Ended is cheap, and may be a moment late.
	Ended() bool
}

// gateSession is a session and its sentinel.
type gateSession struct {
	token    Token
	sentinel Sentinel
}

// Begin sets the session for all requests that begin from now on.
func (g *Gate) Begin(t Token, sentinel Sentinel) {
	g.session.Store(&gateSession{t, sentinel})
}

// End closes the gate and makes all tokens dead.
func (g *Gate) End(why string) {
	g.Close(why)
	g.session.Store(nil)
}

// Close admits no new request. Those in progress may still be answered.
func (g *Gate) Close(why string) { g.shut.Store(&why) }

// Learn takes the epoch that the other data node reports. That node has applied the epoch's record,
// so whatever this node served in an earlier one is over, even if its own record is still behind.
func (g *Gate) Learn(epoch uint64) {
	for old := g.latest.Load(); epoch > old; old = g.latest.Load() {
		if g.latest.CompareAndSwap(old, epoch) {
			return
		}
	}
}

// Unlearn undoes Learn, because the other data node's epochs were those of another history.
func (g *Gate) Unlearn() { g.latest.Store(0) }

// Open admits new requests, as long as Check allows it.
func (g *Gate) Open() { g.shut.Store(nil) }

// IsOpen reports whether the last decision admits new requests.
func (g *Gate) IsOpen() bool { return g.shut.Load() == nil }

// Enter returns the token for a request that begins now. It may admit one just after PostgreSQL has
// exited, since only Check releases a response.
func (g *Gate) Enter() (Token, error) {
	if why := g.shut.Load(); why != nil {
		return Token{}, ClosedError{Why: *why}
	}
	s := g.session.Load()
	if s == nil {
		return Token{}, ClosedError{Why: "PostgreSQL is not serving"}
	}
	err := ErrTokenDead
	if !s.sentinel.Ended() {
		err = g.checkLease(s.token)
	}
	if err != nil {
		return Token{}, ClosedError{Why: err.Error()}
	}
	return s.token, nil
}

// Closed returns why a new request would get no response at this moment; "" if it would get one.
func (g *Gate) Closed() string {
	t, err := g.Enter()
	if err == nil {
		err = g.Check(t)
	}
	if err != nil {
		return err.Error()
	}
	return ""
}

// Admits reports whether a new request would be answered at this moment, whatever the last decision
// was.
func (g *Gate) Admits() bool { return g.Closed() == "" }

// Holds reports whether requests in progress may be answered, even if no new one may begin.
func (g *Gate) Holds() bool {
	s := g.session.Load()
	return s != nil && g.Check(s.token) == nil
}

// Check returns nil if a response may be sent whose data were read under the token. It takes about
// a microsecond.
func (g *Gate) Check(t Token) error {
	s := g.session.Load()
	if s == nil || s.token != t || !s.sentinel.Alive() {
		return ErrTokenDead
	}
	return g.checkLease(t)
}

// checkLease returns nil if Raft lets this node answer in the token's epoch.
func (g *Gate) checkLease(t Token) error {
	// The order matters. The agent sets Pairing before it proposes to pair, and clears it only when
	// the record says paired. So if pairing is clear here and the record read afterwards says solo,
	// the cluster was certainly solo at some moment during this call. The lease comes before the
	// record too: a node that has just been elected has a lease as soon as it has applied what it had
	// missed, such as another epoch. With an older record, it would answer in the wrong one.
	pairing, leased := g.Pairing.Load(), g.voter.LeaseLeft() > 0
	r, _ := g.voter.Record()
	switch {
	case r.Epoch != t.Epoch || g.latest.Load() > t.Epoch:
		return ErrTokenDead
	case g.isSoloIn(r, pairing):
		return nil
	case leased:
		return nil
	}
	return ErrNoLease
}

// isSoloIn reports whether the cluster is certainly solo. pairing must have been read before the record.
func (g *Gate) isSoloIn(r *record.Record, pairing bool) bool {
	return r.Solo() && !pairing && g.Confirmed.Load()
}

// Confirm is Check for a response that claims to be current, and has no commit to prove it. Check alone
// trusts the lease, and so a clock that a hypervisor may have stopped. Confirm first waits until another
// voter shows that this node had no successor when the request began.
//
// peerTerm is the other node's Term if the request came from there, or 0. It can save the wait.
func (g *Gate) Confirm(ctx context.Context, t Token, peerTerm uint64) error {
	if g.mayHaveSuccessor() {
		err := g.voter.ConfirmLeadership(ctx, peerTerm)
		if err != nil && g.mayHaveSuccessor() {
			return err
		}
	}

	// This comes last: a node that was elected again may have learned of a successor's epoch meanwhile.
	return g.Check(t)
}

func (g *Gate) mayHaveSuccessor() bool {
	pairing := g.Pairing.Load()
	r, _ := g.voter.Record()
	return !g.isSoloIn(r, pairing)
}

// Term is what this node sends with a request to the primary, for Confirm there.
func (g *Gate) Term() uint64 { return g.voter.VotingTerm() }

// Over reports whether something long-lived that began under the token, such as an application's
// connection to PostgreSQL, must be closed: the gate is closed, or the token is dead. An expired
// lease is no reason, since it may be renewed.
func (g *Gate) Over(t Token) bool {
	return !g.IsOpen() || errors.Is(g.Check(t), ErrTokenDead)
}

// waitPoll is how often Wait checks: the next heartbeat may renew the lease.
const waitPoll = 5 * time.Millisecond

// Wait returns nil as soon as Check does, or an error when Check never will again or ctx is done.
func (g *Gate) Wait(ctx context.Context, t Token) error {
	tick := time.NewTicker(waitPoll)
	defer tick.Stop()
	for {
		err := g.Check(t)
		if err == nil || errors.Is(err, ErrTokenDead) {
			return err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
