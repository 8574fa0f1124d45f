// Package membudget limits the memory held by large responses, from the moment an engine starts to
// build one until its client has read it.
package membudget

import (
	"container/list"
	"context"
	"errors"
	"runtime"
	"sync"
	"time"

	"kineshim/kineshim/engine"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
)

const (
	// LargeResponse is the size from which responses are counted. There are never more responses than
	// streams, so smaller ones can't add up.
	LargeResponse = 64 << 10
	// shares limits one connection to 1/shares of the budget, so that a client that doesn't read
	// can't block the others.
	shares = 4
	// MaxBuilding limits the large responses that are being built and encoded, whose size isn't known
	// yet. More wouldn't be faster on the target hardware.
	MaxBuilding = 4
	// DefaultStall is how long a request waits for capacity while no client reads anything.
	DefaultStall = 10 * time.Second
)

var (
	// ErrExhausted rejects a read, which the client then retries.
	ErrExhausted = status.Error(codes.Unavailable,
		"etcdserver: too many large responses are waiting for slow clients; try again later")
	// errOverBudget replaces a message that isn't the response to a read. gRPC passes it to the
	// client as Internal, after which clients resume their watches.
	errOverBudget = errors.New("too many large responses are waiting for slow clients; try again later")
)

// Budget limits the memory of large responses. A nil Budget counts and limits nothing.
type Budget struct {
	limit int64
	stall time.Duration

	mu         sync.Mutex // guards the fields below
	unread     int64      // bytes of encoded responses that clients haven't read
	clients    map[string]int64
	building   int
	unadmitted int64     // bytes of responses that were built before admission
	queue      list.List // of *waiter, oldest first
	// progress is when a response was last encoded, read or dropped.
	progress time.Time
}

// Reservation is one read's claim on the budget.
type Reservation struct {
	budget *Budget
	client string // the connection
	// ended is closed with the serving session. It is set before the engine is called.
	ended <-chan struct{}

	// Guarded by the budget's mutex. taken means that the response is large and is being built or
	// encoded, and over that it has been encoded or there is none.
	taken, over bool
}

type reservationKey struct{}

// Reserve returns a reservation for a client's read, and a context with which the engine can call
// Await. The reservation is nil if the response can't be large. Call Release or Admit afterwards.
func (b *Budget) Reserve(ctx context.Context, req any) (context.Context, *Reservation) {
	large := false
	switch r := req.(type) {
	case *etcdserverpb.RangeRequest:
		large = len(r.RangeEnd) > 0 && !r.CountOnly && r.Limit != 1
	case *etcdserverpb.TxnRequest:
		large = !engine.Mutates(r)
	}
	if b == nil || !large {
		return ctx, nil
	}
	r := &Reservation{budget: b}
	if p, ok := peer.FromContext(ctx); ok && p.Addr != nil {
		r.client = p.Addr.String()
	}
	return context.WithValue(ctx, reservationKey{}, r), r
}

// reservationOf returns the reservation in ctx, or nil.
func reservationOf(ctx context.Context) *Reservation {
	r, _ := ctx.Value(reservationKey{}).(*Reservation)
	return r
}

// Await waits for the capacity to build a response larger than LargeResponse. An engine calls it
// before it has built more than a small part of one. It returns immediately if ctx isn't a client's
// read or was already admitted.
func Await(ctx context.Context) error {
	r := reservationOf(ctx)
	if r == nil {
		return nil
	}
	return r.await(ctx)
}

// Admit returns the message to send for a response of the given size. A response from the other
// node or from kine was built without Await, so it waits now, unless too many already do.
func (r *Reservation) Admit(ctx context.Context, response any, size int64) (any, error) {
	if r == nil {
		return response, nil
	}
	b := r.budget
	b.mu.Lock()
	taken := r.taken
	if !taken && size >= LargeResponse {
		if b.unadmitted > 0 && b.unadmitted+size > b.limit {
			b.mu.Unlock()
			return nil, ErrExhausted
		}
		b.unadmitted += size
		b.mu.Unlock()
		err := r.await(ctx)
		b.mu.Lock()
		b.unadmitted -= size
		if err != nil {
			b.mu.Unlock()
			return nil, err
		}
		taken = true
	}
	b.mu.Unlock()
	if !taken {
		return response, nil
	}
	return &Admitted{response, r}, nil
}

func (r *Reservation) await(ctx context.Context) error {
	b := r.budget
	w := &waiter{reservation: r, admitted: make(chan struct{})}
	began := time.Now()
	b.mu.Lock()
	if r.taken || r.over {
		b.progress = began // a slow query isn't a stalled client
		b.mu.Unlock()
		return nil
	}
	at := b.queue.PushBack(w)
	b.admit()
	b.mu.Unlock()
	stalled := time.NewTimer(b.stall)
	defer stalled.Stop()
	for {
		var err error
		select {
		case <-w.admitted:
			return nil
		case <-ctx.Done():
			err = ctx.Err()
		case <-r.ended:
			err = engine.Unavailable(engine.ErrStopped.Error())
		case <-stalled.C:
			err = ErrExhausted
		}
		b.mu.Lock()
		last := b.progress
		if last.Before(began) {
			last = began
		}
		if left := b.stall - time.Since(last); err == ErrExhausted && left > 0 {
			b.mu.Unlock()
			stalled.Reset(left)
			continue
		}
		defer b.mu.Unlock()
		if r.taken {
			return nil
		}
		b.queue.Remove(at)
		return err
	}
}

// waiter is a reservation that waits for admission.
type waiter struct {
	reservation *Reservation
	admitted    chan struct{}
}

// admit admits the waiters for which there is capacity. The caller holds mu.
func (b *Budget) admit() {
	for at := b.queue.Front(); at != nil && b.building < MaxBuilding && b.unread < b.limit; {
		w := at.Value.(*waiter)
		next := at.Next()
		if !w.reservation.over && b.clients[w.reservation.client] < max(b.limit/shares, 1) {
			b.queue.Remove(at)
			b.building++
			w.reservation.taken = true
			close(w.admitted)
		}
		at = next
	}
}

// Release frees the reservation once the response has been encoded, or if there is none.
func (r *Reservation) Release() {
	if r == nil {
		return
	}
	b := r.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	r.over = true
	if r.taken {
		r.taken = false
		b.building--
		b.progress = time.Now()
		b.admit()
	}
}

// Admitted is an admitted response. The codec encodes Message and releases Reservation.
type Admitted struct {
	Message     any
	Reservation *Reservation
}

// Hold counts a message until gRPC has sent or dropped it. A message without a reservation is
// rejected if the budget is exhausted, unless must is set.
func (b *Budget) Hold(buffers mem.BufferSlice, reservation *Reservation, must bool) (mem.BufferSlice, error) {
	size := int64(buffers.Len())
	if b == nil || size < LargeResponse {
		return buffers, nil
	}
	client := ""
	if reservation != nil {
		client = reservation.client
	} else if unread := b.Usage().Unread; !must && unread > 0 && unread+size > b.limit {
		buffers.Free()
		return nil, errOverBudget
	}
	b.Add(client, size)
	h := &heldResponse{budget: b, inner: buffers, client: client, size: size}
	h.cleanup = runtime.AddCleanup(h, func(size int64) { b.Add(client, -size) }, size)
	data := buffers[0].ReadOnlyData()
	if len(buffers) > 1 {
		data = buffers.Materialize()
	}
	return mem.BufferSlice{mem.NewBuffer(&data, h)}, nil
}

// Add adjusts the number of bytes that a client hasn't read.
func (b *Budget) Add(client string, bytes int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.unread += bytes
	if b.clients == nil {
		b.clients = map[string]int64{}
	}
	if b.clients[client] += bytes; b.clients[client] == 0 {
		delete(b.clients, client)
	}
	if bytes < 0 {
		b.progress = time.Now()
		b.admit()
	}
}

// heldResponse acts as the buffer's pool, so that gRPC reports when it no longer needs the
// response.
type heldResponse struct {
	budget *Budget
	inner  mem.BufferSlice
	client string
	size   int64
	// cleanup covers responses that gRPC drops without returning them, as it may when a connection
	// breaks. They count until they are garbage collected.
	cleanup runtime.Cleanup
}

// Get satisfies the interface. The pool's only buffer is in use.
func (h *heldResponse) Get(length int) *[]byte { b := make([]byte, length); return &b }

// Put releases the response.
func (h *heldResponse) Put(*[]byte) {
	h.cleanup.Stop()
	h.budget.Add(h.client, -h.size)
	h.inner.Free()
}

// New returns a budget for large responses that clients haven't read yet. Further ones are built when
// there is capacity, and a single one may exceed the limit. A read fails if it waits for stall
// without any progress.
func New(limit int64, stall time.Duration) *Budget { return &Budget{limit: limit, stall: stall} }

// Share returns how many bytes one connection may hold.
func (b *Budget) Share() int64 { return b.limit / shares }

// CancelOn makes the read in ctx stop waiting when done is closed. Call it before the engine.
func CancelOn(ctx context.Context, done <-chan struct{}) {
	if r := reservationOf(ctx); r != nil {
		r.ended = done
	}
}

// Usage is a snapshot of a Budget.
type Usage struct {
	// Unread is the size of encoded responses that clients haven't read, and Unadmitted that of
	// responses that were built before they were admitted.
	Unread, Unadmitted int64
	// Building and Queued count the responses that are being built and that wait for admission.
	Building, Queued int
}

// Usage returns the current usage.
func (b *Budget) Usage() Usage {
	b.mu.Lock()
	defer b.mu.Unlock()
	return Usage{Unread: b.unread, Unadmitted: b.unadmitted, Building: b.building, Queued: b.queue.Len()}
}
