// Package journal keeps the changes that aren't stored yet, with the times at which they were seen.
// Kubernetes compacts them within ten minutes, and the destination may be down for longer.
package journal

import (
	"context"
	"slices"
	"sort"
	"strings"
	"sync"
	"time"

	"kineshim/backup/changes"
	"kineshim/kineshim/snapshot"
)

const (
	// maxBytes limits the changes in memory. The rest stays in the datastore until it is compacted.
	maxBytes = 8 << 20
	// maxMarks limits the recorded times. Beyond it, they become less precise.
	maxMarks = 8192
	// joinBytes is up to what size routine changes share a chunk. An idle cluster collects them for hours.
	joinBytes = 64 << 10
)

// routineKeys are the prefixes of keys that change all the time in an idle Kubernetes, and that
// nobody misses after a restore. They are stored together with the next other change.
var routineKeys = []string{
	"/registry/leases/", "/registry/masterleases/", "/registry/peerserverleases/", "/registry/events/",
	"compact_rev_key",
}

// IsRoutine reports whether a change of the key is no reason for an upload.
func IsRoutine(key string) bool {
	return slices.ContainsFunc(routineKeys, func(prefix string) bool { return strings.HasPrefix(key, prefix) })
}

// Source is one history of the datastore; see export.Reader.
type Source interface {
	Position() (revision, compacted int64)
	Changes(ctx context.Context, after, through int64, yield func(row snapshot.Row, deleted bool)) (int64, error)
}

// Journal is safe for concurrent use. A crash loses it, and the other node's takes its place.
type Journal struct {
	reading sync.Mutex // held by Read, and by what moves its position back

	mu sync.Mutex // guards the fields below
	// The chunks have all revisions after `after`, up to end.
	after, end int64
	chunks     []chunk
	bytes      int
	marks      []mark
	// since is when the changes up to `after` were last known to be stored or in the journal.
	since time.Time
	// overtaken means that the changes after end are compacted.
	overtaken bool
}

// mark says that a revision had been committed by a time.
type mark struct {
	revision int64
	at       time.Time
}

// chunk is the result of one read, or of several that are all routine.
type chunk struct {
	through int64
	// at is the time of its last change, and due that of the first that isn't routine; zero for none.
	at, due time.Time
	data    []byte
	leases  []int64
}

// New returns a journal of the changes after a revision.
func New(revision int64, now time.Time) *Journal {
	return &Journal{after: revision, end: revision, since: now, marks: []mark{{revision, now}}}
}

// Mark records the source's revision. now is called afterwards, so the time is never too early.
func (j *Journal) Mark(s Source, now func() time.Time) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if revision, _ := s.Position(); revision > j.marks[len(j.marks)-1].revision {
		j.marks = append(j.marks, mark{revision, now()})
	}
	if len(j.marks) > maxMarks {
		var thinned []mark
		for i := 0; i < len(j.marks); i += 2 { // the length is odd, so the last one stays
			thinned = append(thinned, j.marks[i])
		}
		j.marks = thinned
	}
}

// timeOf returns when a revision was first seen. The caller holds mu.
func (j *Journal) timeOf(revision int64) time.Time {
	i := sort.Search(len(j.marks)-1, func(i int) bool { return j.marks[i].revision >= revision })
	return j.marks[i].at
}

// Read reads the changes that were marked until a time, as far as they fit. If they are compacted,
// the journal continues at the newest mark once it is empty.
func (j *Journal) Read(ctx context.Context, s Source, until time.Time) error {
	j.reading.Lock()
	defer j.reading.Unlock()
	for {
		_, compacted := s.Position()
		after, through := j.next(compacted, until)
		if after >= through {
			return nil
		}
		c, err := j.read(ctx, s, after, through)
		if _, compacted := s.Position(); err != nil && after < compacted {
			continue
		} else if err != nil {
			return err
		}
		j.add(c)
	}
}

func (j *Journal) add(c chunk) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if c.through <= j.end { // it was stored meanwhile
		return
	}
	j.end, j.bytes = c.through, j.bytes+len(c.data)
	n := len(j.chunks) - 1
	if n >= 0 && c.due.IsZero() && j.chunks[n].due.IsZero() && len(j.chunks[n].data) < joinBytes {
		c.data, c.leases = append(j.chunks[n].data, c.data...), append(j.chunks[n].leases, c.leases...)
		j.chunks = j.chunks[:n]
	}
	j.chunks = append(j.chunks, c)
}

// next returns the revisions to read.
func (j *Journal) next(compacted int64, until time.Time) (after, through int64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	newest := j.marks[len(j.marks)-1].revision
	if j.overtaken = j.end < compacted; j.overtaken && len(j.chunks) == 0 && newest >= compacted {
		if j.since.IsZero() {
			j.since = j.timeOf(j.end + 1)
		}
		j.after, j.end, j.overtaken = newest, newest, false
	}
	if j.overtaken || j.bytes >= maxBytes {
		return 0, 0
	}
	for _, m := range slices.Backward(j.marks) {
		if !m.at.After(until) {
			return j.end, m.revision
		}
	}
	return 0, 0
}

func (j *Journal) read(ctx context.Context, s Source, after, through int64) (c chunk, err error) {
	timeOf := func(revision int64) time.Time {
		j.mu.Lock()
		defer j.mu.Unlock()
		return j.timeOf(revision)
	}
	revision := after
	c.through, err = s.Changes(ctx, after, through, func(row snapshot.Row, deleted bool) {
		if row.Mod != revision {
			revision, c.at = row.Mod, timeOf(row.Mod)
			c.data = changes.Record{Kind: changes.Revision, Revision: revision, Time: c.at}.Append(c.data)
		}
		rec := changes.Record{Kind: changes.Put, Row: row}
		if deleted {
			rec.Kind = changes.Delete
		} else if row.Lease != 0 {
			c.leases = append(c.leases, row.Lease)
		}
		c.data = rec.Append(c.data)
		if c.due.IsZero() && !IsRoutine(row.Key) {
			c.due = c.at
		}
	})
	c.at = timeOf(c.through)
	return c, err
}

// Trim discards the changes up to a revision, which are stored.
func (j *Journal) Trim(stored int64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for len(j.chunks) > 0 && j.chunks[0].through <= stored {
		j.after, j.bytes = j.chunks[0].through, j.bytes-len(j.chunks[0].data)
		j.chunks[0], j.chunks = chunk{}, j.chunks[1:]
	}
	if stored >= j.end {
		j.after, j.end = stored, stored
	}
	if stored >= j.after {
		j.since = time.Time{}
	}
	for len(j.marks) > 1 && j.marks[0].revision <= min(stored, j.after) {
		j.marks = j.marks[1:]
	}
}

// Connect reports whether the journal continues a backup that ends at a revision. It goes back to
// that revision if the source still has the changes.
func (j *Journal) Connect(s Source, stored int64) bool {
	j.reading.Lock()
	defer j.reading.Unlock()
	j.mu.Lock()
	defer j.mu.Unlock()
	if _, compacted := s.Position(); stored < j.after {
		if stored == 0 || stored < compacted {
			return false
		}
		j.after, j.end, j.chunks, j.bytes = stored, stored, nil, 0
	}
	j.since = time.Time{}
	return true
}

// State describes a journal.
type State struct {
	// After is the revision that the journal continues.
	After int64
	// Oldest is the time of the oldest change that isn't stored or routine; zero if there is none.
	Oldest time.Time
	// Full means that the journal must be uploaded before it can read more.
	Full bool
}

// State returns the state for a backup that ends at a revision.
func (j *Journal) State(stored int64) State {
	j.mu.Lock()
	defer j.mu.Unlock()
	s := State{After: j.after, Full: len(j.chunks) > 0 && (j.overtaken || j.bytes >= maxBytes)}
	i := slices.IndexFunc(j.chunks, func(c chunk) bool { return c.through > stored && !c.due.IsZero() })
	switch {
	case stored < j.after && !j.since.IsZero():
		s.Oldest = j.since
	case stored < j.after:
		s.Oldest = j.marks[0].at
	case i >= 0:
		s.Oldest = j.chunks[i].due
	case j.marks[len(j.marks)-1].revision > max(j.end, stored): // not read, so they may be anything
		s.Oldest = j.timeOf(max(j.end, stored) + 1)
	}
	return s
}

// Batch is the content of a journal.
type Batch struct {
	After, Through int64
	// Time is that of the last change.
	Time time.Time
	// Data is in the format of package changes. Leases are those that it refers to.
	Data   [][]byte
	Leases []int64
}

// Batch returns all that has been read; false if there is nothing.
func (j *Journal) Batch() (Batch, bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	b := Batch{After: j.after, Through: j.end}
	for _, c := range j.chunks {
		b.Time, b.Data, b.Leases = c.at, append(b.Data, c.data), append(b.Leases, c.leases...)
	}
	slices.Sort(b.Leases)
	b.Leases = slices.Compact(b.Leases)
	return b, len(j.chunks) > 0
}
