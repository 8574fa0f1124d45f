package reindex

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/failover/postgres"
	"kineshim/failover/postgres/pgsession"
	"kineshim/failover/postgres/scrub"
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
	var failures []error
	for _, name := range []string{"postgres", postgres.Database} {
		b := &builder{Reindexer: r, database: name}
		err := b.repairCatalogs(ctx)
		if err == nil {
			continue
		}

		failures = append(failures, fmt.Errorf("check the catalogs' indexes in database %s: %w", name, err))
		if !errors.Is(err, scrub.ErrUnsettled) {
			break
		}
	}
	return errors.Join(failures...)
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

// rebuildMarked also rebuilds what an incomplete check has found, so that a busy catalog can't prevent
// the repair of another one.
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

	if err := b.rebuildCatalogs(ctx, all, marked); err != nil {
		return err
	}
	return checkErr
}

// rebuildCatalogs takes all the catalogs' indexes, and the files of the marked ones.
func (b *builder) rebuildCatalogs(ctx context.Context, all []index, marked []string) error {
	indexes := slices.DeleteFunc(slices.Clone(all), func(i index) bool { return !slices.Contains(marked, i.File) })
	for _, i := range indexes {
		b.cfg.Log.Warn("rebuilding an index that marks a live row as dead", "phase", "catalog_rewrite",
			"database", b.database, "index", i.Name)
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
		if err := b.rewriteCatalog(ctx, i.Table, all); err != nil {
			return fmt.Errorf("index %s: %w", i.Name, err)
		}
		rewritten[i.Table] = true
	}
	return nil
}

// rewriteCatalog rebuilds a catalog with all its indexes. After a mere REINDEX, open sessions would still
// have cached that the rows don't exist.
func (b *builder) rewriteCatalog(ctx context.Context, oid uint32, all []index) error {
	if err := b.checkSpace(filesOfTable(oid, all)...); err != nil {
		return err
	}

	return b.session(ctx, catalogCommit, func(ctx context.Context, conn *pgconn.PgConn) error {
		var table string
		query := fmt.Sprintf("SELECT to_json(%d::regclass::text)", oid)
		if _, err := pgsession.QueryJSON(ctx, conn, query, &table); err != nil {
			return err
		}
		return pgsession.Execute(ctx, conn, "VACUUM FULL "+table)
	})
}

// filesOfTable returns the first files of a table, of its TOAST table, and of their indexes.
func filesOfTable(oid uint32, all []index) (files []string) {
	for _, i := range all {
		if i.Table == oid {
			files = append(files, i.File, i.HeapFile)
		}
	}

	slices.Sort(files)
	return slices.Compact(files)
}
