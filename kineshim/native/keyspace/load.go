package keyspace

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"kineshim/kineshim/kinetable"
	"kineshim/kineshim/lease"
	"kineshim/kineshim/mvcc"
)

// MissingVersions lists, by ascending ID, plain kine's rows whose version isn't stored. The version
// was computed from earlier rows, and the compactor must store it before it deletes those.
type MissingVersions struct {
	Rows []int64
	// Began reports whether the versions that the keys had at startup are stored.
	Began bool
}

// Load fills an empty keyspace with the rows from read, and verifies them. Begin must follow.
func (k *Keyspace) Load(
	ctx context.Context, read func(context.Context, func(kinetable.LoadedRow) error) (kinetable.Meta, error),
) (*Loader, kinetable.Meta, error) {
	l := &Loader{ctx: ctx, index: k.Index, log: k.log, lastLogged: time.Now(), ttls: map[string]ttl{}}
	meta, err := read(ctx, l.row)
	if err != nil {
		return nil, meta, err
	}
	if meta.LastID < k.Index.HeadID() || meta.Revision < k.Index.HeadRevision() {
		return nil, meta, fmt.Errorf("the table ends at row %d, revision %d, but holds row %d, revision %d",
			meta.LastID, meta.Revision, k.Index.HeadID(), k.Index.HeadRevision())
	}
	if meta.LastID > k.Index.HeadID() {
		l.completeAfter = meta.LastID
	}
	k.completeAfter.Store(l.completeAfter)
	if err := k.Verify(meta.Digest); err != nil {
		return nil, meta, err
	}
	k.MissingVersions = l.missing
	return l, meta, nil
}

// adoptedLease plus a row ID is the ID of the lease of a key that plain kine gave a TTL. kine has
// no lease IDs, and each of its keys expires on its own.
const adoptedLease = 1 << 62

const (
	// logLoadEvery is how often a load logs its progress. It checks the clock and its context every
	// checkLoadEvery rows.
	logLoadEvery   = 5 * time.Second
	checkLoadEvery = 10_000
)

// ttl is the TTL that plain kine gave an existing key.
type ttl struct{ row, seconds int64 }

// Loader turns rows into changes.
type Loader struct {
	ctx        context.Context // cancels the load
	index      *mvcc.Index
	log        *slog.Logger
	rows       int64
	lastLogged time.Time // when progress was last logged
	ttls       map[string]ttl
	missing    MissingVersions
	// lastID is the previous row. No row after completeAfter lacks the one before it, or the one that it
	// replaces.
	lastID, completeAfter int64
}

func (l *Loader) row(r kinetable.LoadedRow) error {
	if l.rows++; l.rows%checkLoadEvery == 0 {
		if err := l.ctx.Err(); err != nil { // an engine that wants to start doesn't wait for the replica's load
			return err
		}
		if time.Since(l.lastLogged) >= logLoadEvery {
			l.lastLogged = time.Now()
			l.log.Info("loading the table", "rows", l.rows, "row", r.ID)
		}
	}
	head, had := l.index.Head(r.Key)
	live := had && !head.Deleted
	if !r.Created && (!live || head.ID != r.PrevID) {
		l.completeAfter = r.ID
	} else if r.ID != l.lastID+1 {
		l.completeAfter = r.ID - 1
	}
	l.lastID = r.ID
	delete(l.ttls, r.Key)
	if r.Deleted {
		l.index.Append(mvcc.Change{Key: r.Key, ID: r.ID, Mod: r.Revision, Deleted: true})
		return nil
	}
	i := mvcc.Item{
		Key: r.Key, ID: r.ID, Mod: r.Revision, Create: r.CreateRevision, CreateID: r.CreateID, Version: r.Version,
		Lease: r.Lease, Size: r.Size,
	}
	switch {
	case r.Created:
		i.Create, i.CreateID, i.Version = r.Revision, r.ID, 1
	case live:
		i.Create, i.CreateID = head.Create, head.CreateID
	case r.CreateID == 0: // kine 0.16.6 and 0.17.3 to 0.17.5 update missing keys
		i.Create, i.CreateID, i.Version = r.Revision, r.ID, 1
	}
	if i.Version == 0 { // plain kine doesn't count versions
		i.Version = 2
		if live {
			i.Version = head.Version + 1
		}
		l.missing.Rows = append(l.missing.Rows, r.ID)
	}
	if r.TTL > 0 && r.Lease == 0 {
		i.Lease = adoptedLease + r.ID
		l.ttls[r.Key] = ttl{row: r.ID, seconds: r.TTL}
	}
	if i.Create <= 0 || i.Create > i.Mod {
		return fmt.Errorf("row %d of the table kine: create revision %d does not fit revision %d", r.ID, i.Create, i.Mod)
	}
	l.index.Append(mvcc.Change{Item: i})
	return nil
}

// AdoptedLeases returns a lease for each key that plain kine left with a TTL, and the updates that
// attach the keys' rows to them. The TTL starts at now, as it would in kine.
func (l *Loader) AdoptedLeases(now time.Duration) (leases []lease.Lease, fixes []kinetable.LeaseFix) {
	for _, t := range l.ttls {
		id := adoptedLease + t.row
		leases = append(leases, lease.Lease{ID: id, TTL: t.seconds, Expires: now + time.Duration(t.seconds)*time.Second})
		fixes = append(fixes, kinetable.LeaseFix{ID: t.row, Lease: id})
	}
	return leases, fixes
}
