package membudget

import "time"

const (
	// sweepsPerStall is how often waiters look for stalled readers within the stall timeout.
	sweepsPerStall = 10
	// streamStalls is the timeout of one response on a connection that is in use, in stall timeouts.
	// gRPC can't reset a stream that has unsent data, so the connection's other streams end with it.
	streamStalls = 6
)

// unread is a response that its client hasn't read completely. The budget's mutex guards it.
type unread struct {
	charge charge
	// conn is nil if the budget may not close it.
	conn     *conn
	progress time.Time
}

// release may be called more than once.
func (u *unread) release() {
	if p := u.charge.pool; p != nil {
		delete(p.unread, u)
		u.charge.replace(charge{})
	}
}

// evictStalled closes the connections whose stalled responses keep others waiting.
func (b *Budget) evictStalled(p *pool) {
	for c := range b.sweep(p) {
		c.evict()
	}
}

// sweep returns the connections to close, and releases their memory. gRPC would leave that to the
// garbage collector.
func (b *Budget) sweep(p *pool) map[*conn]bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	pause := time.Since(p.swept)
	if pause < b.stall/sweepsPerStall/2 { // another waiter has just done it
		return nil
	}
	p.swept = time.Now()
	if pause > b.stall/2 { // this process may have been suspended itself
		return nil
	}
	victims := p.silentConns(b.stall)
	if len(victims) == 0 {
		victims = p.blockingConn(streamStalls * b.stall)
	}
	for _, p := range []*pool{&b.ordinary, &b.oversized} {
		for u := range p.unread {
			if victims[u.conn] {
				u.release()
			}
		}
	}
	return victims
}

// silentConns returns the connections that read nothing at all, if a waiter lacks capacity.
func (p *pool) silentConns(timeout time.Duration) map[*conn]bool {
	silent := map[*conn]bool{}
	for u := range p.unread {
		if p.blocked && time.Since(u.progress) >= timeout && u.conn.idle() >= timeout {
			silent[u.conn] = true
		}
	}
	return silent
}

// blockingConn returns one connection, if a waiter could never be admitted beside the responses that
// have stalled.
func (p *pool) blockingConn(timeout time.Duration) map[*conn]bool {
	stalled := pool{limit: p.limit, clients: map[string]int64{}}
	conns := map[string]*conn{}
	var largest string
	for u := range p.unread {
		if c := u.charge; time.Since(u.progress) >= timeout {
			c.pool = &stalled
			c.count(1)
			conns[c.client] = u.conn
			if stalled.clients[c.client] > stalled.clients[largest] {
				largest = c.client
			}
		}
	}
	for at := p.queue.Front(); at != nil; at = at.Next() {
		switch wanted := at.Value.(*waiter).charge; {
		case !stalled.belowShare(wanted.client):
			return map[*conn]bool{conns[wanted.client]: true}
		case !stalled.hasCapacity(wanted.bytes):
			return map[*conn]bool{conns[largest]: true}
		}
	}
	return nil
}
