package reindex

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/failover/postgres"
	"kineshim/failover/postgres/pgsession"
	"kineshim/internal/damage"
)

// RepairCatalogs rebuilds those indexes of our own databases' catalogs that mark a live row as dead. It
// works even if such marks prevent every login, and needs no standby. It rebuilds nothing in a database
// whose catalogs are damaged themselves.
func (r *Reindexer) RepairCatalogs(ctx context.Context) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cfg.Log.Info("checking the catalogs' indexes", "phase", "catalog_check")

	// postgres comes first, because it includes the shared catalogs.
	for _, name := range []string{"postgres", postgres.Database} {
		b := &builder{Reindexer: r, database: name}
		if err := b.repairCatalogs(ctx); err != nil {
			return fmt.Errorf("check the catalogs' indexes in database %s: %w", name, err)
		}
	}
	return nil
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

func (b *builder) rebuildMarked(ctx context.Context) error {
	marked, err := b.scrubber.MarkedCatalogIndexes(ctx, b.database)
	if err != nil || len(marked) == 0 {
		return err
	}
	indexes, err := b.listAll(ctx)
	if err != nil {
		return err
	}
	// A build reads and writes other catalogs too.
	indexes = slices.DeleteFunc(indexes, func(i index) bool { return !i.Catalog })
	if err := b.checkHeaps(ctx, indexes); err != nil {
		return err
	}
	indexes = slices.DeleteFunc(indexes, func(i index) bool { return !slices.Contains(marked, i.File) })
	return b.rebuildCatalogs(ctx, indexes)
}

func (b *builder) rebuildCatalogs(ctx context.Context, indexes []index) error {
	for _, i := range indexes {
		b.cfg.Log.Warn("rebuilding an index that marks a live row as dead", "database", b.database, "index", i.Name)
		// A rewrite reads large values through their TOAST index, despite ignore_system_indexes.
		if isToast := i.HeapFile != i.TableFile; !isToast {
			continue
		}
		if err := b.rebuild(ctx, i); err != nil {
			return fmt.Errorf("index %s: %w", i.Name, err)
		}
	}
	rewritten := map[uint32]bool{}
	for _, i := range indexes {
		if rewritten[i.Table] {
			continue
		}
		if err := b.rewriteCatalog(ctx, i); err != nil {
			return fmt.Errorf("index %s: %w", i.Name, err)
		}
		rewritten[i.Table] = true
	}
	return nil
}

// rewriteCatalog rebuilds a catalog with all its indexes. After a mere REINDEX, open sessions would still
// have cached that the rows don't exist.
func (b *builder) rewriteCatalog(ctx context.Context, i index) error {
	if err := b.checkSpace(i); err != nil {
		return err
	}
	return b.session(ctx, catalogCommit, func(ctx context.Context, conn *pgconn.PgConn) error {
		var table string
		query := fmt.Sprintf("SELECT to_json(%d::regclass::text)", i.Table)
		if _, err := pgsession.QueryJSON(ctx, conn, query, &table); err != nil {
			return err
		}
		return pgsession.Execute(ctx, conn, "VACUUM FULL "+table)
	})
}
