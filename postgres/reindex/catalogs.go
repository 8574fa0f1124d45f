package reindex

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"kineshim/internal/damage"
	"kineshim/postgres"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/scrub"
)

// ReindexCatalogs rebuilds those indexes of our own databases' catalogs that mark a live row as
// dead. It works even if such marks prevent every login, and needs no standby. It rebuilds nothing
// in a database whose catalogs are damaged themselves. It reports whether it has rebuilt an index,
// also with an error.
func (r *Reindexer) ReindexCatalogs(ctx context.Context) (rebuilt bool, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cfg.Log.Info("checking the catalogs' indexes", "phase", "catalog_check")

	done := &progress{rebuilt: map[string]bool{}}
	var failures []error

	// postgres comes first, because it includes the shared catalogs.
	for _, name := range []string{"postgres", postgres.Database} {
		b := &builder{Reindexer: r, progress: done, database: name}
		err := b.repairCatalogs(ctx)
		if err == nil {
			continue
		}

		failures = append(failures, fmt.Errorf("check the catalogs' indexes in database %s: %w", name, err))
		if !errors.Is(err, scrub.ErrUnsettled) {
			break
		}
	}
	return len(done.rebuilt) > 0, errors.Join(failures...)
}

func (b *builder) repairCatalogs(ctx context.Context) error {
	child, err := b.process.Current()
	if err != nil {
		return err
	}
	err = b.session(ctx, nil, pgsession.MustBePrimary)
	if err == nil {
		return b.rebuildMarked(ctx)
	}
	if !damage.IsRefusal(err) {
		return err
	}
	b.cfg.Log.Warn("PostgreSQL refuses a login; trying without the catalogs' indexes", "error", err)
	return b.conf.WithoutSystemIndexes(child.Reload, func() error {
		if err := b.session(ctx, nil, pgsession.MustBePrimary); err != nil {
			return err
		}
		return b.rebuildMarked(ctx)
	})
}

// rebuildMarked also rebuilds what an incomplete check has found, so that a busy catalog can't
// prevent the repair of another one.
func (b *builder) rebuildMarked(ctx context.Context) error {
	marked, checkErr := b.scrubber.MarkedCatalogIndexes(ctx, b.database)
	if len(marked) == 0 {
		return checkErr
	}

	all, err := b.listAll(ctx)
	if err != nil {
		return err
	}

	// A build reads and writes other catalogs too.
	all = slices.DeleteFunc(all, func(i index) bool { return !i.Catalog })
	if err := b.checkHeaps(ctx, all); err != nil {
		return err
	}

	for _, i := range all {
		if !slices.Contains(marked, i.File) {
			continue
		}

		b.cfg.Log.Warn("rebuilding an index that marks a live row as dead", "phase", "catalog_rebuild",
			"database", b.database, "index", i.Name)
		if err := b.rebuild(ctx, i); err != nil {
			return fmt.Errorf("index %s: %w", i.Name, err)
		}
		b.rebuilt[i.Name] = true
	}
	return checkErr
}
