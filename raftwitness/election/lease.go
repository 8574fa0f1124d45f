package election

import (
	"maps"
	"sync"
	"time"
)

// Lease is a leader's right to answer clients without asking the other voters: until it expires, no
// other node can have been elected.
//
// It relies on promises. A voter that has heard from the leader of a term votes for no other server
// for one promise period after that. The leader counts from when it sent the heartbeat, which is
// earlier, and for a shorter time, so that clocks may differ in rate by less than the margin.
// hashicorp/raft's VerifyLeader is no substitute: it is satisfied by an answer to a heartbeat that
// was sent long before, if the process was paused in between.
//
// The promise period is timing.heartbeat_timeout, 500 ms by default. A primary in solo mode needs
// no lease: see failover/gate/gate.go.
type Lease struct {
	now func() time.Duration
	// length is shorter than the promise period.
	length time.Duration

	mu       sync.Mutex         // guards the fields below
	contacts map[string]contact // by server ID of the other voters
	// revoked has, by server ID, the time up to which its answers don't count; see Revoke.
	revoked map[string]time.Duration
	// forfeited is the newest term in which leadership was, or may have been, handed over. The lease
	// of that term can never be renewed.
	forfeited uint64
}

// contact is the newest successful AppendEntries in a term.
type contact struct {
	term uint64
	sent time.Duration
	// followed is the send time of the newest request with which the voter confirmed the leader's
	// entire log; 0 if it never has. A heartbeat only shows that the voter is alive.
	followed time.Duration
	// held is the newest entry up to which the voter has confirmed the leader's log.
	held uint64
}

// LeasePerMille of the promise is the length of the lease. Two clocks whose rates differ by 30 %
// are broken.
const LeasePerMille = 700

// NewLease returns a lease based on promises of the given length.
func NewLease(promise time.Duration, now func() time.Duration) *Lease {
	return &Lease{
		now: now, length: promise * LeasePerMille / 1000,
		contacts: map[string]contact{}, revoked: map[string]time.Duration{},
	}
}

// Contacted records that the voter, in the given term, has answered a request that was sent at the
// given time.
func (l *Lease) Contacted(server string, term uint64, sent time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.contacts[server]
	switch {
	case term > c.term:
		l.contacts[server] = contact{term: term, sent: sent}
	case term == c.term:
		c.sent = max(c.sent, sent)
		l.contacts[server] = c
	}
}

// Followed records that the request with the given term and send time confirmed the leader's log.
func (l *Lease) Followed(server string, term uint64, sent time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c := l.contacts[server]; term == c.term {
		c.followed = max(c.followed, sent)
		l.contacts[server] = c
	}
}

// Holds records that the voter has confirmed the leader's log of the term up to an entry.
func (l *Lease) Holds(server string, term, entry uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c := l.contacts[server]; term == c.term {
		c.held = max(c.held, entry)
		l.contacts[server] = c
	}
}

// Held is the newest entry up to which the voter has confirmed the leader's log in the term; 0 if it
// hasn't.
func (l *Lease) Held(server string, term uint64) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c := l.contacts[server]; c.term == term {
		return c.held
	}
	return 0
}

// Forget drops the contacts of servers that aren't voters anymore: their promises no longer count.
func (l *Lease) Forget(gone func(server string) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.contacts, func(server string, _ contact) bool { return gone(server) })
}

// Revoke stops relying on the server's answers to the requests sent so far. Another process votes
// for it now, which may be a copy that has made no promise.
func (l *Lease) Revoke(server string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.revoked[server] = l.now()
}

// Forfeit gives up the lease of the term permanently. Call it before leadership is offered to
// anyone.
func (l *Lease) Forfeit(term uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.forfeited = max(l.forfeited, term)
}

// IsForfeited reports whether the lease of the term was given up.
func (l *Lease) IsForfeited(term uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return term <= l.forfeited
}

// Left returns the time until the term's lease expires if no voter answers again; 0 without a
// lease. One other voter is enough, because with the leader it is a majority of three.
func (l *Lease) Left(term uint64) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if term == 0 || term <= l.forfeited {
		return 0
	}
	var end time.Duration
	for server, c := range l.contacts {
		if c.term == term && c.sent >= l.revoked[server] {
			end = max(end, c.sent+l.length)
		}
	}
	return max(0, end-l.now())
}

// Age is the time since the voter answered in the term. ok is false if it hasn't.
func (l *Lease) Age(server string, term uint64) (age time.Duration, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c, ok := l.contacts[server]
	if !ok || c.term != term {
		return 0, false
	}
	return l.now() - c.sent, true
}

// Behind is the time since the voter confirmed the leader's log in the term. ok is false if it
// hasn't.
func (l *Lease) Behind(server string, term uint64) (age time.Duration, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.contacts[server]
	if c.term != term || c.followed == 0 {
		return 0, false
	}
	return l.now() - c.followed, true
}
