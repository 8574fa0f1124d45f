// Package membudget limits the memory of responses, from before an engine reads their values until
// their clients have read them.
//
// Each call and stream has a Reservation in its context. Code that builds a response adds up what it
// needs with Build or Claim, the endpoint passes the response to Admit, and the codec hands the
// memory over to gRPC with Hold. Whoever waits for memory holds none, so there is no deadlock.
package membudget

import (
	"container/list"
	"fmt"
	"sync"
	"time"

	"kineshim/internal/bytesize"
	"kineshim/kineshim/engine"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	// LargeResponse is the size from which responses are counted. Smaller ones never wait.
	LargeResponse = 64 << 10
	// shares limits what one connection holds of a pool, so that a client that doesn't read can't
	// block the others.
	shares = 8
	// DefaultStall is how long a call waits while no response is built and no client reads anything.
	// It is also how long a connection may read nothing while others wait.
	DefaultStall = 10 * time.Second
)

// ErrExhausted rejects a call that has had no effect. Clients retry it.
var ErrExhausted = engine.Rejected(status.New(codes.Unavailable,
	"etcdserver: too many large responses are waiting for slow clients; try again later"))

// TooLargeError rejects a request whose response could never fit.
type TooLargeError struct{ NeedBytes, MaxBytes int64 }

// Error returns the reason and the remedy.
func (e *TooLargeError) Error() string {
	return fmt.Sprintf("etcdserver: the response needs at least %s of memory, and this server's limit is %s: "+
		"request fewer keys at a time, or omit prev_kv", bytesize.Format(e.NeedBytes), bytesize.Format(e.MaxBytes))
}

// GRPCStatus returns what the client gets.
func (e *TooLargeError) GRPCStatus() *status.Status {
	return status.New(codes.ResourceExhausted, e.Error())
}

// Budget has two pools, so that ordinary lists and watch events don't queue behind a response that
// takes a large part of the machine.
type Budget struct {
	largest int64
	stall   time.Duration

	mu                  sync.Mutex // guards the fields below, and the reservations' charges
	ordinary, oversized pool
	unadmitted          int64 // bytes of responses that were built before admission
}

// New returns a budget whose pools hold limit bytes each. A response of up to largest bytes may
// exceed that, alone in its pool. A call fails if it waits for stall without any progress.
func New(limit, largest int64, stall time.Duration) *Budget {
	newPool := func() pool { return pool{limit: limit, clients: map[string]int64{}, unread: map[*unread]bool{}} }
	return &Budget{largest: largest, stall: stall, ordinary: newPool(), oversized: newPool()}
}

func (b *Budget) poolFor(bytes int64) *pool {
	if bytes <= b.ordinary.limit/shares {
		return &b.ordinary
	}
	return &b.oversized
}

// pool admits responses in order. Its methods need the budget's mutex.
type pool struct {
	limit, used int64
	clients     map[string]int64
	building    int       // charges whose responses aren't encoded yet
	queue       list.List // of *waiter, oldest first
	// blocked means that a waiter lacks capacity, so newcomers must queue behind it.
	blocked bool
	// progress is when memory was last returned, or a client last read something.
	progress time.Time
	// unread has the responses whose connections may be closed, and swept is when they were last checked.
	unread map[*unread]bool
	swept  time.Time
}

// charge is memory that is counted in a pool. The zero charge is none.
type charge struct {
	pool     *pool
	client   string
	bytes    int64
	building bool
}

// waiter is a reservation that waits for a charge.
type waiter struct {
	reservation *Reservation
	charge      charge
	admitted    chan struct{}
}

func (p *pool) hasCapacity(bytes int64) bool { return p.used == 0 || p.used+bytes <= p.limit }

func (p *pool) belowShare(client string) bool { return p.clients[client] < max(p.limit/shares, 1) }

// count adds a charge to its pool if sign is 1, and removes it if sign is -1.
func (c charge) count(sign int) {
	p := c.pool
	if p == nil {
		return
	}
	p.used += int64(sign) * c.bytes
	if p.clients[c.client] += int64(sign) * c.bytes; p.clients[c.client] == 0 {
		delete(p.clients, c.client)
	}
	if c.building {
		p.building += sign
	}
}

// replace exchanges a charge for another, and passes on what becomes free.
func (c *charge) replace(next charge) {
	old := *c
	*c = next
	old.count(-1)
	next.count(1)
	if old.pool != nil {
		old.pool.progress = time.Now()
		old.pool.admit()
	}
}

// admit admits waiters in order, except those whose connection already has its share.
func (p *pool) admit() {
	p.blocked = false
	for at := p.queue.Front(); at != nil; {
		w, next := at.Value.(*waiter), at.Next()
		if p.belowShare(w.charge.client) {
			if p.blocked = !p.hasCapacity(w.charge.bytes); p.blocked {
				return
			}
			p.queue.Remove(at)
			if !w.reservation.released {
				w.reservation.charge = w.charge
				w.charge.count(1)
			}
			close(w.admitted)
		}
		at = next
	}
}

// Usage is a snapshot of a Budget.
type Usage struct {
	// Held is the memory of admitted responses, and Unadmitted that of responses that were built
	// before they were admitted.
	Held, Unadmitted int64
	// Building and Queued count the responses that are being built and that wait for admission.
	Building, Queued int
}

// Usage returns the current usage.
func (b *Budget) Usage() Usage {
	b.mu.Lock()
	defer b.mu.Unlock()
	return Usage{
		Held: b.ordinary.used + b.oversized.used, Unadmitted: b.unadmitted,
		Building: b.ordinary.building + b.oversized.building, Queued: b.ordinary.queue.Len() + b.oversized.queue.Len(),
	}
}
