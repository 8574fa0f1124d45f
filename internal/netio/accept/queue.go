package accept

import (
	"context"
	"net"
	"time"
)

// Queue is a listener for connections that were accepted elsewhere. It has no buffer.
type Queue struct {
	addr    net.Addr
	results chan result
	ctx     context.Context // canceled by Close
	cancel  context.CancelFunc
}

type result struct {
	conn net.Conn
	err  error
}

// NewQueue returns a Queue that reports addr as its address.
func NewQueue(addr net.Addr) *Queue {
	q := &Queue{addr: addr, results: make(chan result)}
	q.ctx, q.cancel = context.WithCancel(context.Background())
	return q
}

// Put blocks until Accept takes the connection. If the queue is closed first, Put closes c.
func (q *Queue) Put(c net.Conn) {
	if !q.send(result{conn: c}) {
		c.Close()
	}
}

// Feed passes each connection from ln to handle, which usually calls Put. It passes errors to the
// caller of Accept, which decides whether and when to retry. Feed returns once the queue and ln are
// closed.
func (q *Queue) Feed(ln net.Listener, handle func(net.Conn)) {
	forward := func(err error) bool { return q.send(result{err: err}) }
	loop := Loop{Handle: handle, OnError: forward, MinDelay: time.Millisecond}
	_ = loop.Run(q.ctx, ln) // fails only if the queue is closed
}

func (q *Queue) send(r result) bool {
	select {
	case q.results <- r:
		return true
	case <-q.ctx.Done():
		return false
	}
}

// Accept implements net.Listener.
func (q *Queue) Accept() (net.Conn, error) { return q.AcceptContext(context.Background()) }

// AcceptContext is like Accept, but also returns net.ErrClosed once ctx is canceled.
func (q *Queue) AcceptContext(ctx context.Context) (net.Conn, error) {
	if ctx.Err() != nil {
		return nil, net.ErrClosed
	}
	select {
	case r := <-q.results:
		return r.conn, r.err
	case <-ctx.Done():
	case <-q.ctx.Done():
	}
	return nil, net.ErrClosed
}

// Close unblocks Accept and Put.
func (q *Queue) Close() error {
	q.cancel()
	return nil
}

// Done returns a channel that is closed by Close.
func (q *Queue) Done() <-chan struct{} { return q.ctx.Done() }

// Addr implements net.Listener.
func (q *Queue) Addr() net.Addr { return q.addr }
