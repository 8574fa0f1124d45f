package sharedport

import (
	"cmp"
	"errors"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/net/http2"
)

const (
	// minBudget fits 80 requests of the default maximum size, all in transit at once.
	minBudget = 128 << 20
	// minRequests is how many requests of the maximum size always fit.
	minRequests = 16
	// streamCost is the memory of a stream and its goroutine.
	streamCost = 8 << 10
	// headerExpansion is the memory for each byte of compressed headers: one byte can name a field.
	// maxHeaderCost is twice the longest header list that the servers accept.
	headerExpansion, maxHeaderCost = 32, 128 << 10
	// gRPC keeps a DATA frame of up to smallFrame bytes in a buffer of its size, with frameCost
	// bytes of overhead. A longer one takes a pooled buffer of up to maxFrame bytes.
	smallFrame, frameCost = 1 << 10, 128
)

var errUnfinished = errors.New("too much memory is held by requests that clients have not finished sending")

// Budget limits the memory of HTTP/2 requests that clients have started and not finished. gRPC
// buffers them before any interceptor runs, so the budget follows the frames on each connection.
//
// A request counts until the client ends or resets its stream, or the server resets it. On a
// long-lived stream, a response releases all complete messages before it.
//
// Over the limit, the connections that have held the most for the longest are closed. Pausing reads
// instead would let a stalled client block all others.
type Budget struct {
	limit int64
	used  atomic.Int64

	mu    sync.Mutex // guards conns, and is held while connections are evicted
	conns map[*meteredConn]struct{}
}

// NewBudget returns a budget for requests of up to maxRequest bytes.
func NewBudget(maxRequest int) *Budget {
	return &Budget{limit: max(minBudget, minRequests*int64(maxRequest)), conns: map[*meteredConn]struct{}{}}
}

// meter counts a connection, from its client preface on. evicted is called if the budget closes it.
func (b *Budget) meter(c net.Conn, evicted func()) net.Conn {
	m := &meteredConn{
		Conn: c, budget: b, evicted: evicted,
		in: frameScanner{skip: len(http2.ClientPreface)}, streams: map[uint32]*openRequest{},
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.conns[m] = struct{}{}
	return m
}

// evict closes connections until a quarter of the budget is free, so that it doesn't run again for
// the next frame.
func (b *Budget) evict() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.used.Load() <= b.limit {
		return
	}
	weights, now := make(map[*meteredConn]float64, len(b.conns)), time.Now()
	for c := range b.conns {
		weights[c] = c.byteSeconds(now)
	}
	heaviestFirst := func(x, y *meteredConn) int { return cmp.Compare(weights[y], weights[x]) }
	for _, c := range slices.SortedFunc(maps.Keys(weights), heaviestFirst) {
		if b.used.Load() <= b.limit/4*3 {
			return
		}
		// The server's next read fails, and it closes the connection. Close could block here: TLS
		// sends an alert.
		_ = c.SetDeadline(now) // fails only if the connection is closed
		c.releaseAll()
		c.evicted()
	}
}

// meteredConn is a connection whose unfinished requests count against a Budget.
type meteredConn struct {
	net.Conn
	budget  *Budget
	evicted func()

	mu      sync.Mutex // guards the fields below
	in, out frameScanner
	// padding is that of the current incoming DATA frame, in bytes.
	padding int
	// streams are those that the client may still send on; nil once the connection is closed or
	// evicted.
	streams map[uint32]*openRequest
}

// openRequest is the memory that one stream holds.
type openRequest struct {
	// complete counts the headers and whole messages since the last response, partial the frames of
	// the incomplete message.
	complete, partial int64
	// since is when the stream last held nothing.
	since    time.Time
	messages messageScanner
}

// Read counts what the client sends.
func (c *meteredConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.mu.Lock()
	gone := c.streams == nil
	if !gone {
		c.in.scan(p[:n], c.received)
	}
	c.mu.Unlock()
	if gone {
		return 0, net.ErrClosed
	}
	if c.budget.used.Load() > c.budget.limit {
		c.budget.evict()
	}
	return n, err
}

// Write releases what the server has answered or reset.
func (c *meteredConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	c.out.scan(p, c.sent)
	c.mu.Unlock()
	return c.Conn.Write(p)
}

// Close releases everything.
func (c *meteredConn) Close() error {
	c.releaseAll()
	c.budget.mu.Lock()
	delete(c.budget.conns, c)
	c.budget.mu.Unlock()
	return c.Conn.Close()
}

func (c *meteredConn) received(f *http2.FrameHeader, offset int, piece []byte) {
	r := c.streams[f.StreamID]
	if r == nil && f.Type == http2.FrameHeaders {
		r = &openRequest{}
		c.streams[f.StreamID] = r
		c.charge(r, &r.complete, streamCost)
	}
	if r == nil {
		return
	}
	switch f.Type {
	case http2.FrameRSTStream:
		c.release(f.StreamID)
		return
	case http2.FrameHeaders, http2.FrameContinuation:
		c.charge(r, &r.complete, max(0, min(headerExpansion*int64(len(piece)), maxHeaderCost-r.complete)))
	case http2.FrameData:
		c.receivedData(r, f, offset, piece)
	default:
		return
	}
	// END_STREAM is the same bit in HEADERS and DATA frames.
	ends := f.Type != http2.FrameContinuation && f.Flags.Has(http2.FlagDataEndStream)
	if ends && offset+len(piece) == int(f.Length) {
		c.release(f.StreamID)
	}
}

func (c *meteredConn) receivedData(r *openRequest, f *http2.FrameHeader, offset int, piece []byte) {
	cost := int64(f.Length) + frameCost
	if f.Length > smallFrame {
		cost = max(int64(f.Length), maxFrame)
	}
	if offset == 0 {
		c.charge(r, &r.partial, cost)
		if c.padding = 0; f.Flags.Has(http2.FlagDataPadded) && len(piece) > 0 {
			c.padding, offset, piece = int(piece[0]), 1, piece[1:]
		}
	}
	data := piece[:max(0, min(len(piece), int(f.Length)-c.padding-offset))]
	if r.messages.scan(data) { // only this frame can belong to the next message
		r.complete, r.partial = r.complete+r.partial-cost, cost
	}
	if offset+len(piece) == int(f.Length) && r.messages.between() {
		r.complete, r.partial = r.complete+r.partial, 0
	}
}

func (c *meteredConn) sent(f *http2.FrameHeader, _ int, _ []byte) {
	switch r := c.streams[f.StreamID]; {
	case r == nil:
	case f.Type == http2.FrameRSTStream:
		c.release(f.StreamID)
	case f.Type == http2.FrameData && r.complete > 0:
		c.charge(r, &r.complete, -r.complete)
	}
}

// charge adds bytes to one of a request's counters, and to the budget.
func (c *meteredConn) charge(r *openRequest, counter *int64, bytes int64) {
	if r.complete+r.partial == 0 {
		r.since = time.Now()
	}
	*counter += bytes
	c.budget.used.Add(bytes)
}

func (c *meteredConn) release(stream uint32) {
	r := c.streams[stream]
	c.budget.used.Add(-r.complete - r.partial)
	delete(c.streams, stream)
}

func (c *meteredConn) releaseAll() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for stream := range c.streams {
		c.release(stream)
	}
	c.streams = nil
}

// byteSeconds weighs what the connection holds by how long it has held it. A large request that is
// arriving weighs less than a small one that has stalled.
func (c *meteredConn) byteSeconds(now time.Time) (weight float64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range c.streams {
		weight += float64(r.complete+r.partial) * now.Sub(r.since).Seconds()
	}
	return weight
}
