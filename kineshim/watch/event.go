package watch

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"kineshim/kineshim/mvcc"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

// Event is one change to one key. What it points to is shared between goroutines and must not be
// modified.
type Event struct {
	// Kv is the key after the change. For a deleted key, it has only Key and ModRevision.
	Kv *mvccpb.KeyValue
	// Prev is the key before the change. It is nil if there was none, or if it isn't in memory; the
	// hub then reads it from the Source for the watchers that want it.
	Prev *mvccpb.KeyValue
	// Deleted is set for a deletion.
	Deleted bool
	// ID and PrevID are the row IDs of the change and of Prev, or 0 if there is none. The hub keeps
	// them only for Follow and Config.ReleasePrevious. Watches assume a previous value for every event
	// that doesn't create a key.
	ID, PrevID int64
}

// Commit is all changes of one revision, in order.
type Commit struct {
	Revision int64
	Events   []Event
}

// ErrNotNow is returned, possibly wrapped, by a Source's History and Previous while they are
// temporarily unavailable, for example during a failover. The hub then retries.
var ErrNotNow = errors.New("the history is temporarily unavailable")

// PageBytes is about how many bytes a Source returns at a time.
const PageBytes = 4 << 20

// Source provides what isn't in the hub's memory. Its methods are called from many goroutines, with
// no lock held. Those that take a context must return promptly when it is canceled.
type Source interface {
	// History returns whole commits with after < Revision <= upto that have events, oldest first.
	// It returns about limit events or PageBytes, whichever is less, but never part of a commit;
	// more reports whether there are further ones. It fails with rpctypes.ErrCompacted if after+1 <
	// Compacted().
	History(ctx context.Context, after, upto int64, limit int) (commits []Commit, more bool, err error)
	// Compacted returns the compacted revision. Watches may start there, but not before.
	Compacted() int64
	// NextChange returns the first revision in [from, upto] in which a key of the span changed, or
	// upto+1 if none did. upto must be published. It may return an earlier revision, and does if from
	// is compacted, but never less than min(from, upto+1). It is fast for an idle span, and works
	// even when the other methods fail.
	NextChange(span mvcc.Span, from, upto int64) int64
	// Size returns the length of the value that Previous would return, without reading it.
	Size(KeyAt) int
	// Previous returns the wanted keys as of their revisions, in order; wanted isn't empty. An
	// element is nil if the key didn't exist or the revision is compacted. It may return just a
	// prefix, of at least one element.
	Previous(ctx context.Context, wanted []KeyAt) ([]*mvccpb.KeyValue, error)
}

// KeyAt is a key at a revision.
type KeyAt struct {
	Key      string
	Revision int64
}

// retryDelay is the delay before the hub retries an unavailable Source: short compared with a
// failover, and a negligible load.
const retryDelay = 20 * time.Millisecond

// entryOverhead is roughly the memory of an event besides its keys and values.
const entryOverhead = 300

// entry is an event as shared by all watchers. Only full is mutable.
type entry struct {
	// plain is the event for watchers that don't want the previous value.
	plain mvccpb.Event
	prev  *mvccpb.KeyValue
	// id and prevID are the rows of the event and of prev.
	id, prevID int64
	// full is the event with the previous value; nil until a watcher wants it.
	full atomic.Pointer[mvccpb.Event]
	// bytes is roughly the event's size, in memory and on the wire.
	bytes int
}

func (e *entry) key() []byte { return e.plain.Kv.Key }

// creates reports whether the event creates a key, and therefore has no previous value.
func (e *entry) creates() bool {
	return e.plain.Type == mvccpb.PUT && e.plain.Kv.CreateRevision == e.plain.Kv.ModRevision
}

// commit is a published commit. It is immutable.
type commit struct {
	revision int64
	entries  []*entry
	bytes    int
	// published is the time of publication, and zero for a commit read from history.
	published time.Time
}

func newCommit(c Commit) *commit {
	made := &commit{revision: c.Revision, entries: make([]*entry, len(c.Events))}
	backing := make([]entry, len(c.Events))
	for i, event := range c.Events {
		e := &backing[i]
		e.plain.Kv, e.prev = event.Kv, event.Prev
		e.id, e.prevID = event.ID, event.PrevID
		if event.Deleted {
			e.plain.Type = mvccpb.DELETE
		}
		e.bytes = event.size()
		made.entries[i] = e
		made.bytes += e.bytes
	}
	return made
}

// size returns roughly the event's size, in memory and on the wire.
func (e *Event) size() int {
	n := entryOverhead + len(e.Kv.Key) + len(e.Kv.Value)
	if e.Prev != nil {
		n += len(e.Prev.Key) + len(e.Prev.Value)
	}
	return n
}

// event returns the event as it was published.
func (e *entry) event() Event {
	return Event{Kv: e.plain.Kv, Prev: e.prev, Deleted: e.plain.Type == mvccpb.DELETE, ID: e.id, PrevID: e.prevID}
}

// withPrevious returns the event with the previous value, which is in memory.
func (e *entry) withPrevious() *mvccpb.Event {
	full := e.full.Load()
	if full == nil {
		full = &mvccpb.Event{Type: e.plain.Type, Kv: e.plain.Kv, PrevKv: e.prev}
		e.full.Store(full)
	}
	return full
}

// before returns the key as it was before the event.
func (e *entry) before() KeyAt {
	return KeyAt{Key: string(e.key()), Revision: e.plain.Kv.ModRevision - 1}
}

// part holds the events of one commit that match one span.
type part struct {
	commit  *commit
	entries []*entry
	bytes   int
}
