package serverswap

import (
	"context"
	"net"
	"sync"

	"kineshim/internal/netio/accept"
)

// port is a listener that outlives the servers that accept from it.
type port struct {
	queue *accept.Queue
	// failed receives the error of a server that can no longer accept.
	failed chan error
	close  func()
	// revoke takes the port away from the current server. Server.mu guards it.
	revoke context.CancelFunc
}

func newPort(ln net.Listener) *port {
	p := &port{queue: accept.NewQueue(ln.Addr()), failed: make(chan error, 1), revoke: func() {}}
	p.close = sync.OnceFunc(func() {
		p.queue.Close()
		ln.Close()
	})
	go p.queue.Feed(ln, p.queue.Put)
	return p
}

// serve makes s the server that accepts the port's connections.
func (p *port) serve(s Successor) {
	p.revoke()
	current, revoke := context.WithCancel(context.Background())
	p.revoke = revoke
	v := &view{Queue: p.queue}
	v.ctx, v.cancel = context.WithCancel(current)
	go func() {
		err := s.Serve(v)
		select {
		case <-current.Done(): // the error is due to the swap
		case <-p.queue.Done():
		default:
			p.failed <- err
		}
	}()
}

// view is the port as one server sees it. Closing it leaves the port open.
type view struct {
	*accept.Queue
	ctx    context.Context
	cancel context.CancelFunc
}

// Accept returns net.ErrClosed after Close, or once another server has the port.
func (v *view) Accept() (net.Conn, error) { return v.AcceptContext(v.ctx) }

// Close implements net.Listener.
func (v *view) Close() error {
	v.cancel()
	return nil
}
