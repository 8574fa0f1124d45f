// Package keyspace holds a node's keys in memory and serves reads and watches from them. Values and
// history that aren't in memory are read from the table.
package keyspace

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"kineshim/internal/process/memory"
	"kineshim/internal/timers"
	"kineshim/kineshim/auth"
	"kineshim/kineshim/kinetable"
	"kineshim/kineshim/lease"
	"kineshim/kineshim/mvcc"
	"kineshim/kineshim/valuecache"
	"kineshim/kineshim/watch"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// prunePause leaves the index to other users between two chunks of Forget.
const prunePause = 5 * time.Millisecond

// Keyspace is one node's keys in memory: the index, the cached values and the watches. It outlives
// the engines that extend it while this node is the primary; in between, the replica applies the
// other node's commits to it. Only one of the two writes to it at a time.
//
// Everything up to the committed revision is durable and published. Only an engine appends more to
// the index; when the engine stops, Rollback removes what wasn't committed.
type Keyspace struct {
	// Lineage identifies the history, as in the table; 0 if it has none yet.
	Lineage atomic.Int64
	// Source is the ID of the last engine that wrote or sent commits; 0 if all are from the table.
	Source atomic.Int64
	Index  *mvcc.Index
	Cache  *valuecache.Cache
	Hub    *watch.Hub
	// Leases tracks which keys are attached to which leases. The leases themselves are loaded only
	// while an engine serves.
	Leases *lease.Table
	// access holds users, roles and permissions, as of the last durable change.
	access atomic.Pointer[auth.State]
	// Ahead is the result of PrimaryAhead; 0 on the primary.
	Ahead atomic.Int64
	holds holds
	log   *slog.Logger
	// table is where values and history are read from.
	table atomic.Pointer[TableReader]
	// ask is Config.AskPrimary.
	ask func(context.Context, *pb.RangeRequest) (*pb.RangeResponse, error)
	// previousTurn holds one element while previous values are read for a watch.
	previousTurn chan struct{}
	// completeAfter is a row after which the table had no gaps when it was loaded, or caught up with.
	completeAfter atomic.Int64
	// MissingVersions is owned by the compactor, and unused between two engines.
	MissingVersions MissingVersions

	// committedRev is the newest durable revision, and committedID its last row. Reads below
	// CompactedRev are refused; -1 refuses none. Up to SweptRev, the compacted rows are deleted. Up
	// to DeletedRev, they are no longer in the table, but may still be in the index; see Forget.
	committedRev, committedID, CompactedRev, SweptRev, DeletedRev atomic.Int64

	mu       sync.Mutex    // guards advanced
	advanced chan struct{} // closed when the committed revision moves; nil if there are no waiters
	// Gone is closed when the keyspace is abandoned.
	Gone        chan struct{}
	abandonOnce sync.Once
	watchCfg    watch.Config
}

// Config configures a Keyspace. Its fields are those of native.Config.
type Config struct {
	CacheBytes         int64
	MaxRequestBytes    int
	WatchProgressEvery time.Duration
	WatchLag           interface{ Observe(float64) }
	AskPrimary         func(context.Context, *pb.RangeRequest) (*pb.RangeResponse, error)
	Log                *slog.Logger
}

// New returns an empty keyspace. Call Load or Begin before using it.
func New(c Config) *Keyspace {
	k := &Keyspace{
		Index: mvcc.New(), Cache: valuecache.New(c.CacheBytes), Leases: lease.New(func() time.Duration { return 0 }),
		Gone: make(chan struct{}), log: c.Log, ask: c.AskPrimary, previousTurn: make(chan struct{}, 1),
	}
	k.access.Store(auth.New())
	k.watchCfg = watch.Config{
		Source: k.WatchSource(), Committed: k.Committed, Permit: k.permitWatch, Log: c.Log,
		ProgressEvery: c.WatchProgressEvery, MaxRequestBytes: c.MaxRequestBytes, Lag: c.WatchLag,
		RingBytes: int(memory.Here().RecentChanges), Limits: watch.Limits{HubPending: int(memory.Here().Responses / 2)},
		// Replaced values are rarely read again, and would otherwise fill the cache until their deletion.
		ReleasePrevious: k.Cache.Remove,
	}
	return k
}

// Begin makes a loaded keyspace ready for reads and watches.
func (k *Keyspace) Begin(meta kinetable.Meta) {
	k.Index.Advance(meta.LastID, meta.Revision)
	k.Index.Compacted(meta.Compacted)
	k.committedID.Store(meta.LastID)
	k.committedRev.Store(meta.Revision)
	k.SetCompacted(meta)
	k.SweptRev.Store(-1)
	k.DeletedRev.Store(-1)
	k.Index.AscendHead(mvcc.Span{Open: true}, func(i mvcc.Item) bool {
		if i.Lease != 0 {
			k.Leases.Attach(i.Lease, i.Key)
		}
		return true
	})
	k.watchCfg.Revision = meta.Revision
	k.Hub = watch.NewHub(k.watchCfg)
}

func (k *Keyspace) SetCompacted(meta kinetable.Meta) {
	if meta.Untouched {
		k.CompactedRev.Store(-1) // as in etcd, where revision 0 can be compacted once
		return
	}
	k.CompactedRev.Store(meta.Compacted)
}

// Committed returns the newest durable revision.
func (k *Keyspace) Committed() int64 { return k.committedRev.Load() }

// CommittedID returns the last row of the newest durable revision.
func (k *Keyspace) CommittedID() int64 { return k.committedID.Load() }

// Header returns a response header with the current revision. The endpoint adds the rest.
func (k *Keyspace) Header() *pb.ResponseHeader { return &pb.ResponseHeader{Revision: k.Committed()} }

// Compacted returns the revision below which reads are refused; -1 if there is none.
func (k *Keyspace) Compacted() int64 { return k.CompactedRev.Load() }

// Hold prevents the deletion of rows that are readable at the compacted revision or later, until
// release is called.
func (k *Keyspace) Hold() (release func()) {
	g := k.holds.enter()
	return func() { k.holds.leave(g) }
}

// ReadersDone returns a channel that is closed when all current holds have been released.
func (k *Keyspace) ReadersDone() <-chan struct{} { return k.holds.next() }

// Commit makes the index visible up to a row and revision. Calls come in order and never overlap.
func (k *Keyspace) Commit(id, revision int64) {
	k.committedID.Store(id)
	k.committedRev.Store(revision)
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.advanced != nil {
		close(k.advanced)
		k.advanced = nil
	}
}

// Reach waits until a revision is committed here. It returns ctx's error, or ErrDropped if the
// keyspace is abandoned.
func (k *Keyspace) Reach(ctx context.Context, revision int64) error {
	for k.Committed() < revision {
		k.mu.Lock()
		if k.advanced == nil {
			k.advanced = make(chan struct{})
		}
		advanced := k.advanced
		k.mu.Unlock()
		if k.Committed() >= revision { // it moved before the channel was created
			break
		}
		select {
		case <-advanced:
		case <-k.Gone:
			return ErrDropped
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// Rollback removes what an engine appended but didn't commit before it stopped. If some of it did
// reach the table, the next primary reads it from there.
func (k *Keyspace) Rollback(lost []kinetable.Row) {
	keys := make([]string, 0, len(lost))
	seen := make(map[string]struct{}, len(lost))
	for _, r := range lost {
		k.Cache.Remove(r.ID) // another row will get the ID
		if _, twice := seen[r.Key]; !twice {
			seen[r.Key] = struct{}{}
			keys = append(keys, r.Key)
		}
	}
	for _, key := range keys {
		if head, ok := k.Index.Head(key); ok && !head.Deleted && head.Lease != 0 {
			k.Leases.Detach(head.Lease, key)
		}
	}
	k.Index.Rollback(k.CommittedID(), k.Committed(), keys)
	for _, key := range keys {
		if head, ok := k.Index.Head(key); ok && !head.Deleted && head.Lease != 0 {
			k.Leases.Attach(head.Lease, key)
		}
	}
}

// Forget removes from memory what the primary has deleted from its table, once the reads that need
// it have finished. After a compaction of a week's changes that takes many seconds, and a promotion
// doesn't wait for it: if ctx is done first, the next engine finishes the work.
func (k *Keyspace) Forget(ctx context.Context) {
	revision := k.DeletedRev.Load()
	if revision <= k.SweptRev.Load() || ctx.Err() != nil {
		return
	}
	select {
	case <-k.ReadersDone():
	case <-ctx.Done():
		return
	}
	var dead []mvcc.Dead
	for some := range k.Index.Garbage(revision) {
		if len(dead) > 0 { // not before the first chunk
			if !timers.Sleep(ctx, prunePause) {
				return
			}
		}
		dead = dead[:0]
		for _, o := range some {
			dead = append(dead, o.Dead)
		}
		k.Prune(dead)
	}
	k.Index.Compacted(revision)
	k.SweptRev.Store(revision)
}

// Prune removes rows that the compactor has deleted from the table.
func (k *Keyspace) Prune(dead []mvcc.Dead) {
	k.Index.Prune(dead)
	for _, d := range dead {
		k.Cache.Remove(d.ID)
	}
}

// Abandon discards the keyspace and closes its watches. Their clients restart them on the next
// keyspace.
func (k *Keyspace) Abandon() {
	k.abandonOnce.Do(func() {
		close(k.Gone)
		if k.Hub != nil {
			k.Hub.Close()
		}
	})
}

// CompactedRow returns a compacted revision as plain kine sees it: the ID of its last row.
// Revisions can be missing in kine's numbering, so that row may be older.
func (k *Keyspace) CompactedRow(revision int64) int64 {
	return max(k.Index.LastID(revision), revision, 1)
}

// ReachTimeout is how long a read waits for the replica to catch up before it is forwarded to the
// primary. The usual lag is far less.
const ReachTimeout = 500 * time.Millisecond
