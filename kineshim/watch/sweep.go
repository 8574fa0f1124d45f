package watch

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"kineshim/internal/timers"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// pageEvents limits the events in a page of history. PageBytes limits its size.
const pageEvents = 1000

// errHistory is returned if the Source breaks its contract.
var errHistory = errors.New("the history is not in order")

// waiter is a lagging watcher that needs history, starting at a revision.
type waiter struct {
	w    *watcher
	next int64
}

// wait adds a lagging watcher to those that the sweep serves, and starts the sweep if necessary.
// The caller holds mu.
func (h *Hub) wait(w *watcher, from int64) {
	h.waiting = append(h.waiting, waiter{w, from})
	if !h.sweeping && !h.closed {
		h.sweeping = true
		h.enter()
		go (&sweep{hub: h}).run()
	}
}

// sweep reads history for all waiting watchers, page by page. Watchers that need the same page share
// it and continue together.
//
// Every other page is chosen by the elevator algorithm: it starts at the lowest needed revision at
// or above the end of the last such page, or else at the lowest overall. So no watcher waits longer
// than four reads of the whole history. The pages in between go to the watcher that needs least, so
// that it doesn't queue behind one with a large backlog.
//
// It is owned by one goroutine, which exits when no watcher is waiting.
type sweep struct {
	hub *Hub
	// waiting are the watchers that it has taken over from the hub.
	waiting []waiter
	// at is the elevator's position. least means that the next page goes to the watcher that needs
	// least.
	at    int64
	least bool
}

func (s *sweep) run() {
	h := s.hub
	defer h.exit()
	interrupted := false
	for {
		from, upto, ok := s.choose()
		if !ok {
			return
		}
		commits, through, err := h.page(from, upto)
		if errors.Is(err, ErrNotNow) {
			if !interrupted {
				h.log.Info("watches are waiting because their history is temporarily unavailable", "from", from, "error", err)
			}
			interrupted = true
			timers.Sleep(h.ctx, retryDelay)
			continue
		}
		interrupted = false
		if err != nil {
			s.abandon(from, from+pageEvents, err)
			continue
		}
		s.distribute(from, through, commits)
		if !s.least {
			s.at = through + 1
		}
		s.least = !s.least
	}
}

// choose picks the next page. It hands back watchers that need compacted revisions, or revisions
// that are in the ring again. It returns false, which stops the sweep, if no watcher is waiting.
func (s *sweep) choose() (from, upto int64, ok bool) {
	for {
		ring, ok := s.takeOver()
		if !ok {
			return 0, 0, false
		}
		compacted := s.hub.source.Compacted()
		s.waiting = slices.DeleteFunc(s.waiting, func(x waiter) bool {
			back := x.next < compacted || x.next >= ring
			if back {
				x.w.handBack()
			}
			return back
		})
		if len(s.waiting) == 0 {
			continue
		}
		from := s.position()
		if slices.ContainsFunc(s.waiting, func(x waiter) bool { return x.next == from && x.w.lags() }) {
			return from, ring - 1, true
		}
		s.waiting = slices.DeleteFunc(s.waiting, func(x waiter) bool { return !x.w.lags() })
	}
}

// takeOver adopts the newly waiting watchers, and returns the first revision in the ring. It
// returns false, and the sweep must stop, if no watcher is waiting or the hub is closed.
func (s *sweep) takeOver() (ring int64, ok bool) {
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(s.waiting) == 0 {
		s.waiting, h.waiting = h.waiting, nil
	} else {
		s.waiting = append(s.waiting, h.waiting...)
		h.waiting = nil
	}
	if len(s.waiting) == 0 || h.closed {
		h.sweeping = false
		return 0, false
	}
	return h.ring.first, true
}

// position returns where the next page begins.
func (s *sweep) position() int64 {
	lowest, above, highest := int64(math.MaxInt64), int64(math.MaxInt64), int64(0)
	for _, x := range s.waiting {
		lowest, highest = min(lowest, x.next), max(highest, x.next)
		if x.next >= s.at {
			above = min(above, x.next)
		}
	}
	switch {
	case s.least:
		return highest
	case above < math.MaxInt64:
		return above
	}
	return lowest
}

// handBack returns a watcher to its stream's sending goroutine.
func (w *watcher) handBack() {
	w.stream.mu.Lock()
	defer w.stream.mu.Unlock()
	if w.state == lagging {
		w.stream.turn(w)
	}
}

// lags reports whether the watcher still lags: it may have been canceled.
func (w *watcher) lags() bool {
	w.stream.mu.Lock()
	defer w.stream.mu.Unlock()
	return w.state == lagging && !w.stream.stopped
}

// page reads history starting at a revision, and returns how far it reaches.
func (h *Hub) page(from, upto int64) ([]*commit, int64, error) {
	read, through, err := h.read(h.ctx, from, upto)
	if err != nil {
		return nil, 0, err
	}
	var commits []*commit
	for _, c := range read {
		if len(c.Events) > 0 {
			commits = append(commits, newCommit(c))
		}
	}
	return commits, through, nil
}

// read fetches commits from the Source starting at a revision, checks their order, and returns how
// far they reach.
func (h *Hub) read(ctx context.Context, from, upto int64) ([]Commit, int64, error) {
	commits, more, err := h.source.History(ctx, from-1, upto, pageEvents)
	if err != nil {
		return nil, 0, err
	}
	last := from - 1
	for _, c := range commits {
		if c.Revision <= last || c.Revision > upto {
			return nil, 0, fmt.Errorf("%w: revision %d after %d, up to %d", errHistory, c.Revision, last, upto)
		}
		last = c.Revision
	}
	if !more {
		return commits, upto, nil
	}
	if last < from {
		return nil, 0, fmt.Errorf("%w: empty page, although there is more from revision %d", errHistory, from)
	}
	return commits, last, nil
}

// distribute delivers a page to all watchers that wait for it. Those that get nothing, whose
// pending list is full, or that have reached the ring, are handed back.
func (s *sweep) distribute(from, through int64, commits []*commit) {
	ring, _ := s.takeOver() // including those that arrived during the read
	var m matcher
	for i := range s.waiting {
		if x := &s.waiting[i]; x.next >= from && x.next <= through {
			g := m.group(x.w.span)
			g.members = append(g.members, x.w)
		}
	}
	batches := make(map[*watcher][]part)
	for _, g := range m.assemble(nil, commits...) {
		for _, w := range g.members {
			batches[w] = g.batch
		}
	}
	s.waiting = slices.DeleteFunc(s.waiting, func(x waiter) bool {
		return x.next >= from && x.next <= through && !x.w.supply(batches[x.w], x.next, through, ring)
	})
	for i := range s.waiting {
		if x := &s.waiting[i]; x.next >= from && x.next <= through {
			x.next = through + 1
		}
	}
}

// supply appends history to a lagging watcher's pending list, which brings it up to through. It
// returns false if the watcher stops waiting: it was canceled, its pending list is full, it got
// nothing and its stream will look up where to continue, or the rest is in the ring. In the last
// case it is handed back under the same lock, so that the page and the rest make one response.
func (w *watcher) supply(parts []part, next, through, ring int64) bool {
	s := w.stream
	s.mu.Lock()
	defer s.mu.Unlock()
	if w.state != lagging {
		return false
	}
	for len(parts) > 0 && parts[0].commit.revision < next {
		parts = parts[1:]
	}
	bytes := 0
	for _, p := range parts {
		bytes += p.bytes
	}
	// A stream may always hold one page. Otherwise, once other streams have exhausted the hub's
	// limit, the page would be reread for each of this stream's watchers.
	if len(parts) > 0 && s.pending >= PageBytes && s.overLimit(bytes) {
		w.next = parts[0].commit.revision
		s.turn(w)
		return false
	}
	w.next = through + 1
	if len(parts) > 0 {
		w.put(parts, bytes)
		room := w.pendingBytes < s.hub.pendingBytes && len(w.pending) < maxPendingCommits && !s.overLimit(0)
		if room && w.next < ring {
			return true
		}
	}
	s.turn(w)
	return false
}

// isCompacted reports whether the Source no longer has what was requested.
func isCompacted(err error) bool {
	return errors.Is(err, rpctypes.ErrCompacted) || errors.Is(err, rpctypes.ErrGRPCCompacted)
}

// abandon is called when a page can't be read. It closes the streams of the watchers that needed
// the page; their clients resume.
func (s *sweep) abandon(from, below int64, err error) {
	h := s.hub
	if h.ctx.Err() != nil {
		return
	}
	compacted := h.source.Compacted()
	if isCompacted(err) && from < compacted {
		return // compacted meanwhile; choose hands them back
	}
	h.log.Warn("the history of watches could not be read; their clients must resume them", "from", from, "error", err)
	err = status.Errorf(codes.Unavailable, "etcdserver: watch: read history from revision %d: %v", from, err)
	s.waiting = slices.DeleteFunc(s.waiting, func(x waiter) bool {
		needed := x.next >= from && x.next < below
		if needed {
			x.w.stream.stop(err)
		}
		return needed
	})
}
