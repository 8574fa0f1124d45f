package backuptest

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"kineshim/kineshim/snapshot"
)

// pageBytes is about how much Changes returns at most.
const pageBytes = 1 << 20

// Data is one history of a datastore, with the methods of export.Reader. It forgets nothing, so it
// is also the model that restores are compared with.
type Data struct {
	mu                        sync.Mutex
	lineage, first, compacted int64
	// commits has the revisions after first. A row with version 0 is a deletion.
	commits [][]snapshot.Row
	keys    map[string]snapshot.Row
	// Changes fails before this time.
	unreadableUntil time.Time
}

// NewData returns an empty datastore at a revision.
func NewData(lineage, revision int64) *Data {
	return &Data{lineage: lineage, first: revision, compacted: -1, keys: map[string]snapshot.Row{}}
}

// Commit puts the rows in one revision, which it returns. A nil value deletes the key.
func (d *Data) Commit(rows ...snapshot.Row) int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	revision := d.first + int64(len(d.commits)) + 1
	for i := range rows {
		r := &rows[i]
		if r.Mod = revision; r.Value == nil {
			delete(d.keys, r.Key)
			continue
		}
		r.Create, r.Version = revision, 1
		if old, ok := d.keys[r.Key]; ok {
			r.Create, r.Version = old.Create, old.Version+1
		}
		d.keys[r.Key] = *r
	}
	d.commits = append(d.commits, rows)
	return revision
}

// Image returns an independent copy.
func (d *Data) Image() *Data {
	d.mu.Lock()
	defer d.mu.Unlock()
	return &Data{
		lineage: d.lineage, first: d.first, compacted: d.compacted,
		commits: slices.Clone(d.commits), keys: maps.Clone(d.keys),
	}
}

// Compact makes the changes up to a revision unreadable.
func (d *Data) Compact(revision int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.compacted = max(d.compacted, revision)
}

// FailChanges makes the changes unreadable for a while, as on a standby whose PostgreSQL is behind.
func (d *Data) FailChanges(period time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.unreadableUntil = time.Now().Add(period)
}

// At returns the keys at a revision, in order.
func (d *Data) At(revision int64) []snapshot.Row {
	d.mu.Lock()
	defer d.mu.Unlock()
	keys := map[string]snapshot.Row{}
	for _, rows := range d.commits[:revision-d.first] {
		for _, r := range rows {
			if keys[r.Key] = r; r.Version == 0 {
				delete(keys, r.Key)
			}
		}
	}
	return slices.SortedFunc(maps.Values(keys), func(a, b snapshot.Row) int { return strings.Compare(a.Key, b.Key) })
}

// Content returns a snapshot of a revision, without leases.
func (d *Data) Content(revision int64, taken time.Time) *snapshot.Content {
	rows := d.At(revision)
	return &snapshot.Content{
		Header: snapshot.Header{Taken: taken, Revision: revision, Compacted: -1, Keys: int64(len(rows))},
		Rows: func(_ context.Context, yield func(snapshot.Row) error) error {
			for _, r := range rows {
				if err := yield(r); err != nil {
					return err
				}
			}
			return nil
		},
	}
}

// Lineage identifies the history.
func (d *Data) Lineage() int64 { return d.lineage }

// Position returns the newest and the compacted revision.
func (d *Data) Position() (revision, compacted int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.first + int64(len(d.commits)), d.compacted
}

// Changes yields the first changes after a revision, and returns up to where they are complete.
func (d *Data) Changes(_ context.Context, after, through int64, yield func(snapshot.Row, bool)) (int64, error) {
	d.mu.Lock()
	after = max(after, d.first)
	commits, compacted := d.commits[after-d.first:through-d.first], d.compacted
	unreadable := time.Now().Before(d.unreadableUntil)
	d.mu.Unlock()
	if unreadable {
		return 0, errors.New("behind")
	}
	if after < compacted {
		return 0, errors.New("compacted")
	}
	for size := 0; len(commits) > 0 && size < pageBytes; after, commits = after+1, commits[1:] {
		for _, r := range commits[0] {
			size += len(r.Key) + len(r.Value)
			yield(r, r.Version == 0)
		}
	}
	return after, nil
}

// Snapshot returns the newest keys.
func (d *Data) Snapshot() (_ *snapshot.Content, release func(), _ error) {
	revision, _ := d.Position()
	return d.Content(revision, time.Now()), func() {}, nil
}

// Access returns no users and roles.
func (*Data) Access() (*snapshot.Access, error) { return nil, nil }

// Rows collects the rows of a content.
func Rows(ctx context.Context, c *snapshot.Content) (all []snapshot.Row, err error) {
	err = c.Rows(ctx, func(r snapshot.Row) error {
		all = append(all, r)
		return nil
	})
	return all, err
}
