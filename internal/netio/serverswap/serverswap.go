// Package serverswap makes the clients of a running server reconnect without a failed call. A
// connection is verified only when it is established, so this is how a change of trusted CAs
// reaches existing clients.
//
// A second server takes over the listeners. The first one tells its clients to use a new
// connection, completes their pending calls, and stops.
package serverswap

import (
	"context"
	"net"
	"slices"
	"sync"
	"time"

	"kineshim/internal/timers"

	"google.golang.org/grpc"
)

// handshakeGrace is the delay between a server's last accept and its retirement, so that the TLS handshake
// of that connection can finish.
const handshakeGrace = time.Second

// Successor is a server that can be replaced by another one.
type Successor interface {
	// Serve accepts connections until Retire, Stop, or until the listener is closed.
	Serve(net.Listener) error
	// Retire makes clients use other connections for their next calls. It returns when the calls in
	// progress are answered, or when ctx is done. Stop must follow.
	Retire(ctx context.Context)
	Stop()
}

// GRPC makes a gRPC server replaceable.
type GRPC struct{ *grpc.Server }

// Retire is part of Successor. It also waits for streams.
func (s GRPC) Retire(ctx context.Context) {
	ended := make(chan struct{})
	go func() { // returns after Stop at the latest
		s.GracefulStop()
		close(ended)
	}()
	select {
	case <-ended:
	case <-ctx.Done():
	}
}

// Server serves any number of listeners, with one server after the other.
type Server struct {
	next func() Successor

	mu sync.Mutex // guards the fields below
	// running has the current server last. The others have retired.
	running []Successor
	ports   []*port
	stopped bool
}

// New returns a Server that calls next to create its first server and each successor.
func New(next func() Successor) *Server {
	return &Server{next: next, running: []Successor{next()}}
}

// Serve serves ln until Retire or Stop, which close it. It then returns nil.
func (s *Server) Serve(ln net.Listener) error {
	p := newPort(ln)
	defer p.close()
	s.mu.Lock()
	if s.stopped {
		s.mu.Unlock()
		return nil
	}
	s.ports = append(s.ports, p)
	p.serve(s.running[len(s.running)-1])
	s.mu.Unlock()
	select {
	case err := <-p.failed:
		return err
	case <-p.queue.Done():
		return nil
	}
}

// Reconnect makes all clients reconnect. Connections that are still open after within, such as
// those with streams, are closed. Reconnect returns after that, or when ctx is done, which leaves
// them to Stop.
func (s *Server) Reconnect(ctx context.Context, within time.Duration) {
	next := s.next()
	s.mu.Lock()
	if s.stopped {
		s.mu.Unlock()
		next.Stop()
		return
	}
	old := s.running[len(s.running)-1]
	s.running = append(s.running, next)
	for _, p := range s.ports {
		p.serve(next)
	}
	s.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	timers.Sleep(ctx, min(handshakeGrace, within/2))
	old.Retire(ctx)
	<-ctx.Done() // a client may have sent a call before it was told
	s.mu.Lock()
	s.running = slices.DeleteFunc(s.running, func(r Successor) bool { return r == old })
	s.mu.Unlock()
	old.Stop()
}

// close closes the listeners, and returns the servers.
func (s *Server) close() []Successor {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stopped = true
	for _, p := range s.ports {
		p.close()
	}
	return slices.Clone(s.running)
}

// Retire closes the listeners, and makes clients send their next calls to another address.
func (s *Server) Retire(ctx context.Context) {
	var all sync.WaitGroup
	for _, r := range s.close() {
		all.Go(func() { r.Retire(ctx) })
	}
	all.Wait()
}

// Stop closes all listeners and connections.
func (s *Server) Stop() {
	for _, r := range s.close() {
		r.Stop()
	}
}
