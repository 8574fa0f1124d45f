// Package export reads a keyspace for continuous backups, on the primary and the standby alike. It
// reads this node's table, and leaves the cache to clients.
package export

import (
	"context"
	"errors"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"kineshim/internal/timers"
	"kineshim/kineshim/auth"
	"kineshim/kineshim/kinetable"
	"kineshim/kineshim/mvcc"
	"kineshim/kineshim/native/keyspace"
	"kineshim/kineshim/snapshot"
	"kineshim/kineshim/watch"
)

// pageRows and pageBytes limit the rows in memory, except for a single larger row or revision.
const pageRows, pageBytes = 500, 2 << 20

// A standby's replica gets its rows from the primary, and may be ahead of its PostgreSQL. That is
// asked every replayPoll. The wait for changes is short, so that the other node soon takes over.
const replayPoll, changesPatience, snapshotPatience = 50 * time.Millisecond, time.Second, 30 * time.Second

// Reader reads the durable revisions of one history. Once a restore or a forced promotion has ended
// that, reads fail.
type Reader struct{ Keys *keyspace.Keyspace }

// Lineage identifies the history.
func (r Reader) Lineage() int64 { return r.Keys.Lineage.Load() }

// Position returns the newest revision, and the one after which all changes can be read.
func (r Reader) Position() (revision, compacted int64) {
	compacted = r.Keys.Compacted()
	return r.Keys.Committed(), compacted
}

// Changes yields the first puts and deletions after a revision, in order, and returns the revision
// up to which they are complete. A deletion has only Key and Mod.
func (r Reader) Changes(ctx context.Context, after, through int64,
	yield func(row snapshot.Row, deleted bool)) (int64, error) {
	var commits []watch.Commit
	var more bool
	err := afterReplay(ctx, changesPatience, func() (err error) {
		commits, more, err = r.Keys.WatchSource().History(ctx, after, through, pageRows)
		return err
	})
	switch {
	case err != nil:
		return 0, err
	case after < r.Keys.Compacted():
		return 0, rpctypes.ErrGRPCCompacted
	case r.abandoned():
		return 0, keyspace.ErrDropped
	}
	for _, c := range commits {
		for _, e := range c.Events {
			yield(snapshot.Row{
				Key: string(e.Kv.Key), Value: e.Kv.Value, Create: e.Kv.CreateRevision, Mod: c.Revision,
				Version: e.Kv.Version, Lease: e.Kv.Lease,
			}, e.Deleted)
		}
	}
	if more {
		return commits[len(commits)-1].Revision, nil
	}
	return through, nil
}

func (r Reader) abandoned() bool {
	select {
	case <-r.Keys.Gone:
		return true
	default:
		return false
	}
}

// Snapshot returns all keys at the newest revision, without the leases. The compactor waits until
// release is called. On the standby, Rows fails if the primary has compacted that revision.
func (r Reader) Snapshot() (_ *snapshot.Content, release func(), _ error) {
	access, err := r.Access()
	if err != nil {
		return nil, nil, err
	}
	release = r.Keys.Hold()
	revision, compacted := r.Position()
	return &snapshot.Content{
		Header: snapshot.Header{
			Taken: time.Now(), Revision: revision, Compacted: compacted, Access: access,
			Keys: r.Keys.Index.Count(mvcc.Span{Open: true}, revision),
		},
		Rows: func(ctx context.Context, yield func(snapshot.Row) error) error { return r.rows(ctx, revision, yield) },
	}, release, nil
}

func (r Reader) rows(ctx context.Context, revision int64, yield func(snapshot.Row) error) (err error) {
	if err := r.awaitReplay(ctx); err != nil {
		return err
	}
	var page []mvcc.Item
	r.Keys.Index.Ascend(mvcc.Span{Open: true}, revision, func(i mvcc.Item) bool {
		if page = append(page, i); len(page) == pageRows {
			page, err = page[:0], r.withValues(ctx, page, yield)
		}
		return err == nil
	})
	if err == nil && len(page) > 0 {
		err = r.withValues(ctx, page, yield)
	}
	if err == nil && r.abandoned() {
		err = keyspace.ErrDropped
	}
	return err
}

// awaitReplay waits until the table has all rows of the keyspace.
func (r Reader) awaitReplay(ctx context.Context) error {
	id := r.Keys.CommittedID()
	return afterReplay(ctx, snapshotPatience, func() error {
		_, _, _, err := r.Keys.Table().HistoryPage(ctx, id, id, kinetable.Page{Rows: 1, Bytes: 1})
		return err
	})
}

// afterReplay repeats a read while the table hasn't reached its rows.
func afterReplay(ctx context.Context, patience time.Duration, read func() error) error {
	for began := time.Now(); ; {
		err := read()
		if !errors.Is(err, kinetable.ErrBehind) || time.Since(began) > patience || !timers.Sleep(ctx, replayPoll) {
			return err
		}
	}
}

func (r Reader) withValues(ctx context.Context, items []mvcc.Item, yield func(snapshot.Row) error) error {
	table, ids := r.Keys.Table(), make([]int64, len(items))
	for n, i := range items {
		ids[n] = i.ID
	}
	for from, to := 0, 0; from < len(items); from = to {
		for bytes := int64(0); to < len(items) && bytes < pageBytes; to++ {
			bytes += items[to].Size
		}
		values := make(map[int64][]byte, to-from)
		err := table.Values(ctx, ids[from:to], func(id int64, value []byte) error {
			values[id] = value
			return nil
		})
		if err != nil {
			return err
		}
		for _, i := range items[from:to] {
			if err := yield(Row(i, values[i.ID])); err != nil {
				return err
			}
		}
	}
	return nil
}

// Access returns the users and roles; nil if there are none.
func (r Reader) Access() (*snapshot.Access, error) { return Access(r.Keys.Access()) }

// Access converts users and roles for a snapshot; nil if there are none.
func Access(s *auth.State) (a *snapshot.Access, err error) {
	if s.Empty() {
		return nil, nil
	}
	a = &snapshot.Access{Enabled: s.Enabled(), Revision: s.Revision()}
	a.Users, a.Roles, err = s.Export()
	return a, err
}

// Row converts a key for a snapshot.
func Row(i mvcc.Item, value []byte) snapshot.Row {
	return snapshot.Row{Key: i.Key, Value: value, Create: i.Create, Mod: i.Mod, Version: i.Version, Lease: i.Lease}
}
