package membudget

import (
	"runtime"
	"time"

	"google.golang.org/grpc/mem"
)

// pieceBytes is the step in which a response's progress is seen.
const pieceBytes = 256 << 10

// Hold counts an encoded message until gRPC has sent or dropped it, in place of what its reservation
// held. The reservation may be nil. A nil Budget counts nothing.
func (b *Budget) Hold(buffers mem.BufferSlice, r *Reservation) mem.BufferSlice {
	size := int64(buffers.Len())
	if b == nil || r == nil && size < LargeResponse {
		return buffers
	}
	h := &heldResponse{budget: b, inner: buffers, unread: &unread{charge: charge{pool: b.poolFor(size), bytes: size}}}
	tracked := h.track(size)
	if r != nil {
		h.charge.client = r.chargeFor(size).client
		h.conn = connOf(r.ctx)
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
	if h.conn != nil {
		h.progress = time.Now()
		h.charge.pool.unread[h.unread] = true
	}
	h.cleanup = runtime.AddCleanup(h, func(u *unread) {
		b.mu.Lock()
		defer b.mu.Unlock()
		u.release()
	}, h.unread)
	return tracked
}

// heldResponse acts as the pool of a message's buffers, so that gRPC reports each that it has sent.
type heldResponse struct {
	budget *Budget
	inner  mem.BufferSlice
	*unread
	// unsent is guarded by the budget's mutex.
	unsent int
	// cleanup covers responses that gRPC drops without returning them, as it may when a connection
	// breaks. They count until they are garbage collected.
	cleanup runtime.Cleanup
}

// track returns the message in pieces that gRPC passes to Put.
func (h *heldResponse) track(size int64) mem.BufferSlice {
	tracked := make(mem.BufferSlice, 0, len(h.inner)+int(size/pieceBytes))
	for _, buffer := range h.inner {
		for rest := buffer.ReadOnlyData(); len(rest) > 0; {
			piece := rest
			if len(rest) >= 2*pieceBytes { // so the last piece is never too small to be returned
				piece = rest[:pieceBytes]
			}
			rest = rest[len(piece):]
			tracked = append(tracked, mem.NewBuffer(&piece, h))
			if !mem.IsBelowBufferPoolingThreshold(cap(piece)) { // gRPC doesn't return smaller ones
				h.unsent++
			}
		}
	}
	return tracked
}

// Get satisfies the interface. The pool's buffers are all in use.
func (h *heldResponse) Get(length int) *[]byte { b := make([]byte, length); return &b }

// Put releases the response with its last buffer.
func (h *heldResponse) Put(*[]byte) {
	h.budget.mu.Lock()
	defer h.budget.mu.Unlock()
	h.progress = time.Now()
	if p := h.charge.pool; p != nil {
		p.progress = h.progress
	}
	if h.unsent--; h.unsent == 0 {
		h.cleanup.Stop()
		h.release()
		h.inner.Free()
	}
}
