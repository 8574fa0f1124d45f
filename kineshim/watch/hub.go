package watch

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	// defaultProgress is the interval of progress notifications that k3s configures in its etcd.
	defaultProgress = 5 * time.Second
	// minProgress is etcd's minimum for that interval.
	minProgress = 100 * time.Millisecond
	// defaultRequestBytes is etcd's default request size limit.
	defaultRequestBytes = 3 * 512 * 1024
	// fragmentOverhead is what etcd adds to that limit when it fragments responses.
	fragmentOverhead = 512 * 1024
	// defaultRing holds about 30,000 changes of typical size: seconds at peak load, and many minutes
	// at normal load.
	defaultRing = 64 << 20
	// defaultPending is how much may be pending for a watcher before it has to catch up from the
	// ring. It is small because catching up is cheap, and every client that doesn't read holds that
	// much.
	defaultPending = 512 << 10
	// maxPendingCommits limits the pending list when changes are small.
	maxPendingCommits = 2048
	// closeTimeout is how long Close waits for the streams.
	closeTimeout = 5 * time.Second
)

// errClosed is the status of streams when the hub closes. Its text differs from etcd's "no leader",
// on which a client abandons its watches; it resumes them after other Unavailable errors.
var errClosed = status.Error(codes.Unavailable, "etcdserver: watches are no longer served by this node")

// Config configures a Hub. A zero limit means the default.
type Config struct {
	Source Source
	// Revision is the committed revision at the start. Older commits come from the Source.
	Revision int64
	// Committed returns the revision that reads see, which may briefly be ahead of the published one.
	// The hub creates watches and reports progress only once that revision is published, so that a
	// client never sees an older revision than it has already read. Nil means the published revision.
	// It must not be ahead of what will be published.
	Committed func() int64
	// Permit returns an error, whose text is the reason, if a watch isn't allowed on a stream with
	// the context. Nil allows all.
	Permit func(context.Context, *pb.WatchCreateRequest) error
	// ProgressEvery is the interval of progress notifications on an idle watcher that requested
	// them; 0 means 5 s.
	ProgressEvery time.Duration
	// MaxRequestBytes limits the size of a request, and roughly that of a response; 0 means 1.5 MiB.
	MaxRequestBytes int
	// RingBytes limits the recent commits in memory; 0 means 64 MiB.
	RingBytes int
	// ReleasePrevious, if not nil, is called with an event's PrevID when the event is no longer among
	// the recent commits. It must be cheap, and must not call the hub.
	ReleasePrevious func(id int64)
	// PendingBytes limits what is pending for one watcher; 0 means 512 KiB.
	PendingBytes int
	// Limits applies to all watchers together.
	Limits Limits
	// Lag, if not nil, is called for each batch of a watcher's events, with the seconds from
	// publishing the oldest until the batch was handed to the client's stream. It must be cheap and
	// must not block. Watchers that read from the past are excluded.
	Lag interface{ Observe(seconds float64) }
	// Log may be nil.
	Log *slog.Logger
}

// Hub serves watches. All methods may be called from any goroutine, but calls of Publish must not
// overlap.
type Hub struct {
	source        Source
	committed     func() int64
	permit        func(context.Context, *pb.WatchCreateRequest) error
	progressEvery time.Duration
	responseBytes int
	pendingBytes  int
	limits        Limits
	lag           interface{ Observe(seconds float64) }
	log           *slog.Logger
	ctx           context.Context
	cancel        context.CancelFunc

	// pending is the number of bytes pending for all streams.
	pending atomic.Int64

	// revision is the published revision. It is set, with mu held, after everything up to it was
	// delivered.
	revision atomic.Int64

	mu      sync.Mutex // guards all below, and the watchers' membership in groups
	ring    ring
	matcher matcher
	touched []*group
	fresh   []*commit
	streams map[*stream]struct{}
	// watchers is the number of watchers.
	watchers int
	// waiting holds the lagging watchers that need history and that the sweep hasn't taken over yet.
	// sweeping is set while the sweep runs.
	waiting  []waiter
	sweeping bool
	// advanced is closed at the next Publish or Poke, if a goroutine waits for it; pokes counts the
	// latter.
	advanced chan struct{}
	pokes    uint64
	closed   bool
	running  int           // goroutines and Serve calls
	drained  chan struct{} // closed when running is 0 after Close
}

// NewHub returns a hub. It starts no goroutine before it has to serve.
func NewHub(c Config) *Hub {
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	h := &Hub{
		source: c.Source, committed: c.Committed, permit: c.Permit, log: c.Log,
		progressEvery: max(orDefault(c.ProgressEvery, defaultProgress), minProgress),
		responseBytes: orDefault(c.MaxRequestBytes, defaultRequestBytes),
		pendingBytes:  orDefault(c.PendingBytes, defaultPending),
		limits:        c.Limits.orDefaults(),
		lag:           c.Lag,
		ring:          ring{first: c.Revision + 1, limit: orDefault(c.RingBytes, defaultRing), release: c.ReleasePrevious},
		streams:       make(map[*stream]struct{}),
		drained:       make(chan struct{}),
	}
	h.revision.Store(c.Revision)
	h.ctx, h.cancel = context.WithCancel(context.Background())
	return h
}

func orDefault[T int | time.Duration](v, otherwise T) T {
	if v <= 0 {
		return otherwise
	}
	return v
}

// Publish delivers commits, oldest first, and sets the committed revision, which is at least that
// of the last commit. It doesn't wait for any watcher or replica. Calls must not overlap; if they
// come from different goroutines, a lock or a channel must order them.
func (h *Hub) Publish(commits []Commit, revision int64) {
	h.fresh = h.fresh[:0]
	last, now := h.revision.Load(), time.Now()
	for _, c := range commits {
		if c.Revision <= last {
			panic(fmt.Sprintf("watch: revision %d is published after %d", c.Revision, last))
		}
		last = c.Revision
		if len(c.Events) > 0 {
			made := newCommit(c)
			made.published = now
			h.fresh = append(h.fresh, made)
		}
	}
	if revision < last {
		panic(fmt.Sprintf("watch: the committed revision %d is below the published %d", revision, last))
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed {
		return
	}
	h.touched = h.matcher.assemble(h.touched[:0], h.fresh...)
	for _, g := range h.touched {
		h.deliver(g)
	}
	clear(h.touched)
	for _, c := range h.fresh {
		h.ring.push(c)
	}
	clear(h.fresh)
	h.revision.Store(revision)
	h.advance()
}

// advance wakes the goroutines that wait for the next Publish or Poke. The caller holds mu.
func (h *Hub) advance() {
	if h.advanced != nil {
		close(h.advanced)
		h.advanced = nil
	}
}

// wakeup returns a channel that is closed at the next Publish or Poke. The caller holds mu.
func (h *Hub) wakeup() <-chan struct{} {
	if h.advanced == nil {
		h.advanced = make(chan struct{})
	}
	return h.advanced
}

// deliver gives a group's batch to its members and empties it. A member whose pending list is full
// leaves the group.
func (h *Hub) deliver(g *group) {
	bytes := 0
	for _, p := range g.batch {
		bytes += p.bytes
	}
	for _, w := range slices.Backward(g.members) {
		if !w.append(g.batch, bytes) {
			h.leave(w)
		}
	}
	clear(g.batch)
	g.batch = g.batch[:0]
}

// join puts a watcher into its span's group. The caller holds mu.
func (h *Hub) join(w *watcher) {
	w.group = h.matcher.group(w.span)
	w.slot = len(w.group.members)
	w.group.members = append(w.group.members, w)
}

// leave takes a watcher out of its group, if it is in one. The caller holds mu.
func (h *Hub) leave(w *watcher) {
	g := w.group
	if g == nil {
		return
	}
	n := len(g.members) - 1
	moved := g.members[n]
	g.members[w.slot], moved.slot = moved, w.slot
	g.members[n] = nil
	g.members = g.members[:n]
	w.group = nil
	if n == 0 {
		h.matcher.remove(g)
	}
}

// reach waits until a revision is published. It returns false if done is closed first.
func (h *Hub) reach(revision int64, done <-chan struct{}) bool {
	for h.revision.Load() < revision {
		h.mu.Lock()
		if h.revision.Load() >= revision {
			h.mu.Unlock()
			return true
		}
		advanced := h.wakeup()
		h.mu.Unlock()
		select {
		case <-advanced:
		case <-done:
			return false
		}
	}
	return true
}

// enter counts a goroutine that Close waits for. The caller holds mu.
func (h *Hub) enter() { h.running++ }

// exit is called when a counted goroutine exits.
func (h *Hub) exit() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.running--
	if h.closed && h.running == 0 {
		close(h.drained)
	}
}

// Close fails the streams and the calls of Follow with Unavailable, and waits up to 5 s for them.
// After that, Publish does nothing.
func (h *Hub) Close() {
	h.mu.Lock()
	if !h.closed {
		h.closed = true
		if h.running == 0 {
			close(h.drained)
		}
	}
	for s := range h.streams {
		s.stop(errClosed)
	}
	h.mu.Unlock()
	h.cancel()
	timeout := time.NewTimer(closeTimeout)
	defer timeout.Stop()
	select {
	case <-h.drained:
	case <-timeout.C:
		h.mu.Lock()
		left := h.running
		h.mu.Unlock()
		h.log.Warn("timed out waiting for watch streams to close", "goroutines", left)
	}
}
