package reindex

import (
	"context"
	"slices"
)

// List names indexes in one database.
type List struct {
	Database string
	// Indexes are OIDs. One that no longer exists has been dropped, or rebuilt concurrently.
	Indexes []uint32
	// Exclusive means that no application uses the database, so the builds needn't be concurrent.
	Exclusive bool
	// Rebuilt has the names of the indexes that earlier calls have finished. The call adds to it.
	Rebuilt map[string]bool
	// Starting is called before each build. The first has the number 1.
	Starting func(index string, number, total int)
}

// RebuildListed is Reindex for given indexes, but stores no finding. It doesn't wait for other rebuilds,
// because applications may be waiting for it.
func (r *Reindexer) RebuildListed(ctx context.Context, list List) error {
	s, err := r.readServer(ctx)
	if err != nil {
		return err
	}
	if s.Version < firstSafe {
		return errUnsafeVersion
	}

	b := &builder{
		Reindexer: r, progress: &progress{tables: map[uint32]bool{}, rebuilt: list.Rebuilt},
		database: list.Database, exclusive: list.Exclusive, starting: list.Starting,
	}
	all, err := b.listAll(ctx)
	if err != nil {
		return err
	}

	listed := slices.Sorted(slices.Values(list.Indexes))
	indexes := slices.DeleteFunc(all, func(i index) bool {
		_, isListed := slices.BinarySearch(listed, i.OID)
		return !isListed
	})
	for _, i := range indexes {
		b.tables[i.Table] = true
	}

	if err := b.dropLeftovers(ctx, nil); err != nil {
		return err
	}
	return b.rebuildEach(ctx, indexes)
}
