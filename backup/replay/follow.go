package replay

import (
	"context"
	"time"

	"kineshim/backup/archive"
	"kineshim/backup/catalog"
	"kineshim/kineshim/snapshot"
)

// Change is a put or a deletion. The Row of a deletion has only the key.
type Change struct {
	Row     snapshot.Row
	Deleted bool
	Time    time.Time
	// Before is the last revision without this change.
	Before int64
}

// Follow yields the changes to the wanted keys after a span's first snapshot, in order. If it must replace
// a damaged object by another one, it may repeat the changes of one revision. It ignores o.Moment.
func Follow(ctx context.Context, a *archive.Archive, c catalog.Catalog, span catalog.Span, o Options,
	yield func(Change)) error {
	o.Moment = catalog.Moment{Revision: span.Last.Through}
	b := &builder{
		Options: o, archive: a, history: c.In(span.First.History), follow: yield, leases: map[int64]snapshot.Lease{},
		revision: span.First.Through, time: span.First.Time, result: &Result{Catalog: c, Base: span.First},
	}
	b.total = b.history.Following(b.revision).Size()
	return b.readChanges(ctx, span.Last.Through)
}
