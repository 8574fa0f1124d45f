package watch

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

const (
	// maxControl is how many control responses may be queued before the stream stops reading
	// requests.
	maxControl = 64
	// joinTimeout is how long Serve waits for its goroutines. It only matters if a send or a receive
	// can't return before Serve does.
	joinTimeout = 100 * time.Millisecond
)

// stream is one client's watch stream. It has three goroutines: Serve's, which waits for it to
// close; the receiver, which alone creates and cancels watchers; and the sender, which alone sends.
type stream struct {
	hub    *Hub
	grpc   pb.Watch_WatchServer
	ctx    context.Context // for the Source; canceled with the stream
	cancel context.CancelFunc

	done     chan struct{} // closed by stop
	wakeup   chan struct{} // wakes the sender; capacity 1
	drained  chan struct{} // wakes the receiver when control is drained; capacity 1
	received chan struct{} // closed when the receiver has exited
	sent     chan struct{} // closed when the sender has exited

	mu       sync.Mutex // guards all below and the watcher fields that say so; acquire after Hub.mu
	err      error      // why the stream closed; set before done is closed
	stopped  bool
	watchers map[int64]*watcher
	nextID   int64
	control  []*pb.WatchResponse
	dirty    []*watcher // with pending events
	turns    []*watcher // lagging, to be caught up by the sender
	lagging  int        // how many watchers lag
	ended    int        // how many were canceled by compaction
	// future holds the watchers whose start revision was in the future when they were created.
	future map[*watcher]struct{}
	// ticking holds the watchers that requested progress notifications. Those before index ticks
	// haven't had their turn since the last tick.
	ticking []*watcher
	ticks   int
	asked   int // unanswered progress requests
	pending int // bytes pending for its watchers, or being sent
}

// Serve runs one watch stream until its context is done, receiving or sending fails, or the hub
// closes, which returns Unavailable. As in etcd, a client that closes its sending side continues to
// receive.
//
// If sends and receives return promptly once the context is done, Serve waits for its goroutines.
// Otherwise gRPC unblocks them after the handler has returned, and they exit.
func (h *Hub) Serve(g pb.Watch_WatchServer) error {
	s, err := h.open(g)
	if err != nil {
		return err
	}
	defer h.exit()
	go s.receive()
	go s.send()
	select {
	case <-g.Context().Done():
		s.stop(canceled(g.Context().Err()))
	case <-s.done:
	}
	h.drop(s)
	s.join()
	return s.err
}

// open registers a stream, its two goroutines and Serve.
func (h *Hub) open(g pb.Watch_WatchServer) (*stream, error) {
	s := &stream{
		hub: h, grpc: g,
		done: make(chan struct{}), wakeup: make(chan struct{}, 1), drained: make(chan struct{}, 1),
		received: make(chan struct{}), sent: make(chan struct{}),
		watchers: make(map[int64]*watcher),
	}
	s.ctx, s.cancel = context.WithCancel(g.Context())
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed {
		s.cancel()
		return nil, errClosed
	}
	h.streams[s] = struct{}{}
	for range 3 {
		h.enter()
	}
	return s, nil
}

// drop removes a stopped stream and its watchers.
func (h *Hub) drop(s *stream) {
	for h.dropSome(s) {
	}
}

// dropAtOnce limits how many watchers are removed while Publish is blocked.
const dropAtOnce = 1000

// dropSome removes some of the watchers. When none are left, it removes the stream and returns
// false.
func (h *Hub) dropSome(s *stream) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	left := dropAtOnce
	for id, w := range s.watchers {
		if left == 0 {
			return true
		}
		left--
		w.state = gone
		h.leave(w)
		delete(s.watchers, id)
		h.watchers--
	}
	delete(h.streams, s)
	s.hold(-s.pending)
	s.watchers, s.control, s.dirty, s.turns = nil, nil, nil, nil
	s.future, s.ticking, s.ticks = nil, nil, 0
	return false
}

// stop closes the stream with an error. Only the first call has an effect.
func (s *stream) stop(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopped {
		return
	}
	s.stopped, s.err = true, err
	s.cancel()
	close(s.done)
}

// join waits up to joinTimeout for the goroutines. If the context isn't done, the receive is still
// blocked, and join doesn't wait for it.
func (s *stream) join() {
	timeout := time.NewTimer(joinTimeout)
	defer timeout.Stop()
	ended := []<-chan struct{}{s.sent}
	if s.grpc.Context().Err() != nil {
		ended = append(ended, s.received)
	}
	for _, c := range ended {
		select {
		case <-c:
		case <-timeout.C:
			return
		}
	}
}

// canceled returns etcd's error for a context that is done.
func canceled(err error) error {
	if errors.Is(err, context.Canceled) {
		return rpctypes.ErrGRPCWatchCanceled
	}
	return err
}

// receive handles the client's requests, in order.
func (s *stream) receive() {
	defer s.hub.exit()
	defer close(s.received)
	for {
		r, err := s.grpc.Recv()
		if errors.Is(err, io.EOF) {
			return
		}
		if err != nil {
			s.stop(canceled(err))
			return
		}
		if !s.handle(r) {
			return
		}
	}
}

// wake makes the sending goroutine look for work.
func (s *stream) wake() {
	select {
	case s.wakeup <- struct{}{}:
	default:
	}
}

// turn makes the sending goroutine catch up a lagging watcher. The caller holds mu.
func (s *stream) turn(w *watcher) {
	s.turns = append(s.turns, w)
	s.wake()
}
