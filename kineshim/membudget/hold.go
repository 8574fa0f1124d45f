package membudget

import (
	"runtime"
	"time"

	"google.golang.org/grpc/mem"
)

// Hold counts an encoded message until gRPC has sent or dropped it, in place of what its reservation
// held. The reservation may be nil. A nil Budget counts nothing.
func (b *Budget) Hold(buffers mem.BufferSlice, r *Reservation) mem.BufferSlice {
	size := int64(buffers.Len())
	if b == nil || r == nil && size < LargeResponse {
		return buffers
	}
	h := &heldResponse{budget: b, inner: buffers, charge: charge{pool: b.poolFor(size), bytes: size}}
	tracked := make(mem.BufferSlice, len(buffers))
	for n, buffer := range buffers {
		data := buffer.ReadOnlyData()
		tracked[n] = mem.NewBuffer(&data, h)
		if !mem.IsBelowBufferPoolingThreshold(cap(data)) { // gRPC doesn't return smaller ones
			h.unsent++
		}
	}
	if r != nil {
		h.charge.client = r.chargeFor(size).client
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if r != nil {
		if r.charge.pool != nil {
			h.charge.pool = r.charge.pool
		}
		r.waited = false
		defer r.charge.replace(charge{}) // after the message is counted
	}
	if size < LargeResponse || h.unsent == 0 {
		return buffers
	}
	h.charge.count(1)
	h.cleanup = runtime.AddCleanup(h, func(c charge) {
		b.mu.Lock()
		defer b.mu.Unlock()
		c.replace(charge{})
	}, h.charge)
	return tracked
}

// heldResponse acts as the pool of a message's buffers, so that gRPC reports each that it has sent.
type heldResponse struct {
	budget *Budget
	inner  mem.BufferSlice
	// charge and unsent are guarded by the budget's mutex.
	charge charge
	unsent int
	// cleanup covers responses that gRPC drops without returning them, as it may when a connection
	// breaks. They count until they are garbage collected.
	cleanup runtime.Cleanup
}

// Get satisfies the interface. The pool's buffers are all in use.
func (h *heldResponse) Get(length int) *[]byte { b := make([]byte, length); return &b }

// Put releases the response with its last buffer.
func (h *heldResponse) Put(*[]byte) {
	h.budget.mu.Lock()
	defer h.budget.mu.Unlock()
	h.charge.pool.progress = time.Now()
	if h.unsent--; h.unsent == 0 {
		h.cleanup.Stop()
		h.charge.replace(charge{})
		h.inner.Free()
	}
}
