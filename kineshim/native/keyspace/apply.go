package keyspace

import (
	"fmt"

	"kineshim/kineshim/kinetable"
	"kineshim/kineshim/mvcc"
	"kineshim/kineshim/watch"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

// Change is a durable row that another engine has written.
type Change struct {
	ID      int64
	Deleted bool
	KV      *mvccpb.KeyValue // for a deletion, only the key and the revision
}

// ChangeOf converts a row of the table.
func ChangeOf(r kinetable.HistoryRow) Change {
	c := Change{ID: r.ID, Deleted: r.Deleted, KV: &mvccpb.KeyValue{Key: []byte(r.Key), ModRevision: r.Revision}}
	if r.Deleted {
		return c
	}
	c.KV.Value, c.KV.Version, c.KV.Lease, c.KV.CreateRevision = r.Value, r.Version, r.Lease, r.CreateRevision
	if r.Created {
		c.KV.CreateRevision = r.Revision
	}
	return c
}

// Applier appends changes to the keyspace and then commits them all.
type Applier struct {
	k       *Keyspace
	commits []watch.Commit
	rows    []kinetable.Row // for a rollback
	id      int64
}

// NewApplier returns an applier with capacity for the given number of commits.
func (k *Keyspace) NewApplier(commits int) Applier {
	return Applier{k: k, commits: make([]watch.Commit, 0, commits), rows: make([]kinetable.Row, 0, commits)}
}

// Add appends the next change. It returns an error if the change doesn't follow from the keyspace's
// state.
func (x *Applier) Add(c Change) error {
	k, key, revision := x.k, string(c.KV.Key), c.KV.ModRevision
	if c.ID <= k.Index.HeadID() || revision < k.Index.HeadRevision() || revision <= k.Committed() {
		return fmt.Errorf("row %d of revision %d after row %d of revision %d",
			c.ID, revision, k.Index.HeadID(), k.Index.HeadRevision())
	}
	head, had := k.Index.Head(key)
	live := had && !head.Deleted
	event := watch.Event{ID: c.ID, Kv: c.KV, Deleted: c.Deleted}
	i := mvcc.Item{Key: key, ID: c.ID, Mod: revision, Size: int64(len(c.KV.Value))}
	switch {
	case c.Deleted && !live:
		return fmt.Errorf("row %d deletes a key that doesn't exist", c.ID)
	case c.Deleted:
	case live && c.KV.Version == head.Version+1 && c.KV.CreateRevision == head.Create:
		i.Create, i.CreateID, i.Version, i.Lease = head.Create, head.CreateID, c.KV.Version, c.KV.Lease
	case !live && c.KV.Version == 1 && c.KV.CreateRevision == revision:
		i.Create, i.CreateID, i.Version, i.Lease = revision, c.ID, 1, c.KV.Lease
	default:
		return fmt.Errorf("row %d has version %d and create revision %d, after version %d",
			c.ID, c.KV.Version, c.KV.CreateRevision, head.Version)
	}
	if live {
		event.PrevID = head.ID
		if head.Mod < revision {
			event.Prev, _ = k.Cache.Get(head.ID)
		}
		if head.Lease != i.Lease && head.Lease != 0 {
			k.Leases.Detach(head.Lease, key)
		}
	}
	if i.Lease != 0 && (!live || head.Lease != i.Lease) {
		k.Leases.Attach(i.Lease, key)
	}
	if c.ID != k.Index.HeadID()+1 {
		k.completeAfter.Store(c.ID - 1)
	}
	k.Index.Append(mvcc.Change{Item: i, Deleted: c.Deleted})
	if !c.Deleted {
		k.Cache.Add(c.ID, c.KV)
	}
	x.rows = append(x.rows, kinetable.Row{ID: c.ID, Key: key})
	x.id = c.ID
	if n := len(x.commits); n == 0 || x.commits[n-1].Revision != revision {
		x.commits = append(x.commits, watch.Commit{Revision: revision})
	}
	last := &x.commits[len(x.commits)-1]
	last.Events = append(last.Events, event)
	return nil
}

// Commit makes the changes visible, up to a revision that is at least that of the last one.
func (x *Applier) Commit(revision int64) { x.CommitAt(x.id, revision) }

// CommitAt is Commit for a table whose last row ID is beyond that of the last change.
func (x *Applier) CommitAt(id, revision int64) {
	x.k.Commit(max(id, x.k.CommittedID()), revision)
	x.k.Hub.Publish(x.commits, revision)
}

// Undo removes the changes again.
func (x *Applier) Undo() { x.k.Rollback(x.rows) }
