package membudget

import (
	"context"
	"errors"
	"math"
	"sync/atomic"
	"time"

	"kineshim/kineshim/engine"

	"google.golang.org/grpc/peer"
)

// Terms describes who gets a response.
type Terms struct {
	// Client names the connection. The default is the address of the context's gRPC peer.
	Client string
	// Stream means that there are many responses, one at a time, which wait without a time limit.
	Stream bool
	// Copies is how many times a response is in memory on its way to the client; 0 means 1.
	Copies int64
	// Allowance is what a caller that relays the response has sent with the request: see Relay.
	// Prepaid means that it has reserved the memory from this same budget.
	Allowance []string
	Prepaid   bool
}

// Reservation is the memory of one call or stream.
type Reservation struct {
	budget *Budget
	ctx    context.Context
	terms  Terms
	// allowed is what the caller can take now, and most what could ever fit.
	allowed, most int64
	// relayed is what Relay has claimed, while it runs.
	relayed int64
	// large means that Build has counted the next response.
	large bool
	// claimed is false if the reservation certainly holds nothing, which saves small calls the mutex.
	claimed atomic.Bool
	// ended is closed with the serving session. It is set before the engine is called.
	ended <-chan struct{}

	// These are guarded by the budget's mutex. waited means that it has had its turn in a queue.
	charge           charge
	waited, released bool
}

type reservationKey struct{}

// Reserve returns a reservation that holds nothing yet, and a context that carries it. Pass the
// response to Admit, or call Release.
func (b *Budget) Reserve(ctx context.Context, t Terms) (context.Context, *Reservation) {
	t.Copies = max(t.Copies, 1)
	r := &Reservation{budget: b, ctx: ctx, terms: t, most: min(b.largest/t.Copies, math.MaxInt32)}
	r.allowed = r.most
	r.limitTo(t.Allowance)
	return context.WithValue(ctx, reservationKey{}, r), r
}

// reservationOf returns the reservation in ctx, or nil.
func reservationOf(ctx context.Context) *Reservation {
	r, _ := ctx.Value(reservationKey{}).(*Reservation)
	return r
}

// CancelOn makes the call in ctx stop waiting when done is closed. Call it before the engine.
func CancelOn(ctx context.Context, done <-chan struct{}) {
	if r := reservationOf(ctx); r != nil {
		r.ended = done
	}
}

// Meter adds up the memory that one attempt at a response needs. A nil Meter limits nothing.
type Meter struct {
	r    *Reservation
	need int64
}

var errWait = errors.New("the response must wait for memory")

// Build calls attempt until the memory that it asks for is available. An attempt returns Add's
// error, and must not have changed anything by then. Nothing is limited if ctx has no reservation.
func Build(ctx context.Context, attempt func(*Meter) error) error {
	r := reservationOf(ctx)
	if r == nil {
		return attempt(nil)
	}
	for {
		m := &Meter{r: r}
		err := attempt(m)
		if err == nil && m.need >= LargeResponse {
			r.large = true
		}
		if !errors.Is(err, errWait) {
			return err
		}
		if err := r.await(ctx, m.need*r.terms.Copies); err != nil {
			return err
		}
	}
}

// Claim waits for the memory of a response whose size is known.
func Claim(ctx context.Context, bytes int64) error {
	if bytes < LargeResponse {
		return nil
	}
	return Build(ctx, func(m *Meter) error { return m.Add(bytes) })
}

// Add takes more memory. It never blocks, so it may be called under a lock or in the sequencer.
func (m *Meter) Add(bytes int64) error {
	if m == nil {
		return nil
	}
	m.need += bytes
	switch r := m.r; {
	case m.need < LargeResponse:
		return nil
	case m.need > r.most:
		return &TooLargeError{NeedBytes: m.need * r.terms.Copies, MaxBytes: r.most * r.terms.Copies}
	case m.need > r.allowed:
		return allowanceNeeded(m.need)
	case r.terms.Prepaid || r.tryGrow(m.need*r.terms.Copies):
		return nil
	}
	return errWait
}

// Left returns how much more could ever fit. It doesn't depend on the load.
func (m *Meter) Left() int64 {
	if m == nil {
		return math.MaxInt64
	}
	return m.r.most - m.need
}

func (r *Reservation) chargeFor(bytes int64) charge {
	r.claimed.Store(true)
	c := charge{pool: r.budget.poolFor(bytes), client: r.terms.Client, bytes: bytes, building: true}
	if p, ok := peer.FromContext(r.ctx); c.client == "" && ok && p.Addr != nil {
		c.client = p.Addr.String()
	}
	return c
}

// tryGrow reports whether the reservation holds at least that much, or can have it at once.
func (r *Reservation) tryGrow(bytes int64) bool {
	c := r.chargeFor(bytes)
	r.budget.mu.Lock()
	defer r.budget.mu.Unlock()
	if r.released || r.charge.bytes >= bytes {
		return true // if it is released, the client has gone, and nothing more will be read
	}
	r.charge.count(-1)
	fits := c.pool.hasCapacity(bytes) && c.pool.belowShare(c.client) && (r.waited || !c.pool.blocked)
	r.charge.count(1)
	if fits {
		r.charge.replace(c)
	}
	return fits
}

// await returns what the reservation holds, and waits for its turn to have that much. One that has
// waited before keeps its place.
func (r *Reservation) await(ctx context.Context, bytes int64) error {
	b := r.budget
	w := &waiter{reservation: r, charge: r.chargeFor(bytes), admitted: make(chan struct{})}
	p := w.charge.pool
	b.mu.Lock()
	old := r.charge
	r.charge = charge{}
	at := p.queue.PushBack(w)
	if r.waited {
		p.queue.MoveToFront(at)
	}
	r.waited = true
	old.replace(charge{})
	p.admit()
	b.mu.Unlock()

	err := r.awaitTurn(ctx, w)
	if err == nil {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	p.queue.Remove(at) // does nothing if it has just been admitted; Release then frees the memory
	p.admit()
	return err
}

func (r *Reservation) awaitTurn(ctx context.Context, w *waiter) error {
	b := r.budget
	began := time.Now()
	tick := time.NewTicker(b.stall / sweepsPerStall)
	defer tick.Stop()
	for {
		select {
		case <-w.admitted:
			return nil
		case <-ctx.Done():
			return engine.ContextError(ctx.Err())
		case <-r.ended:
			return engine.Unavailable(engine.ErrStopped.Error())
		case <-tick.C:
		}
		b.evictStalled(w.charge.pool)
		if !r.terms.Stream && time.Since(began) >= b.stall && b.isStalled(w.charge.pool) {
			return ErrExhausted
		}
	}
}

func (b *Budget) isStalled(p *pool) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return p.building == 0 && time.Since(p.progress) >= b.stall // a slow query isn't a stalled client
}

// Admitted is a large response. The codec encodes Message and passes Reservation to Hold.
type Admitted struct {
	Message     any
	Reservation *Reservation
}

// Admit returns the message to send for a response. One that kine or an older release has built
// wasn't counted in advance: if its size is given, it waits now, unless too many already do.
func (r *Reservation) Admit(ctx context.Context, response any, size int64) (any, error) {
	b := r.budget
	large := r.large
	r.large = false
	switch {
	case large:
	case size < LargeResponse:
		if r.claimed.Swap(false) { // by an attempt that failed
			b.mu.Lock()
			r.charge.replace(charge{})
			b.mu.Unlock()
		}
		return response, nil
	case !r.terms.Prepaid && !r.tryGrow(size):
		b.mu.Lock()
		refused := !r.terms.Stream && b.unadmitted > 0 && b.unadmitted+size > b.ordinary.limit
		b.unadmitted += size
		b.mu.Unlock()
		err := ErrExhausted
		if !refused {
			err = r.await(ctx, size)
		}
		b.mu.Lock()
		b.unadmitted -= size
		b.mu.Unlock()
		if err != nil {
			return nil, err
		}
	}
	return &Admitted{response, r}, nil
}

// Release frees whatever hasn't been handed over to gRPC, and closes the reservation.
func (r *Reservation) Release() {
	r.budget.mu.Lock()
	defer r.budget.mu.Unlock()
	r.released = true
	r.charge.replace(charge{})
}
