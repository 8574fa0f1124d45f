package reindex

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/bytesize"
	"kineshim/postgres"
	"kineshim/postgres/pgsession"
)

const (
	// sessionTimeout limits the build of one index, whose expression may never return.
	sessionTimeout = 6 * time.Hour
	// A build needs space for the new index, for sorting it and for its WAL, and leaves reserveBytes free.
	spaceFactor, reserveBytes = 3, 64 << 20
)

// settings have no statement_timeout, because that would cancel the commits within a concurrent build
// while they wait for the standby. Closing the session stops a build without doing so.
var settings = map[string]string{
	"application_name":                 "kineshim_reindex",
	"client_connection_check_interval": "1s",
	// Other sessions queue behind a request for an exclusive lock.
	"lock_timeout": "500ms",
	// The catalogs' own indexes may be the ones that lack entries.
	"ignore_system_indexes":            "on",
	"max_parallel_maintenance_workers": "0",
}

// catalogCommit doesn't wait for the standby, whose login the transaction's locks could block.
var catalogCommit = map[string]string{"synchronous_commit": "local"}

// longLockWait is how long a statement waits for a transaction if no application's query can queue behind it.
const longLockWait = "1min"

// builder works in one database.
type builder struct {
	*Reindexer
	*progress
	database string
	// exclusive and starting are as in List. starting may be nil.
	exclusive bool
	starting  func(index string, number, total int)
	// duplicated are the indexes whose builds have met duplicate keys.
	duplicated []index
}

// session runs f in a new session, so that nothing that an index's code has done outlasts its build.
func (b *builder) session(
	ctx context.Context, more map[string]string, f func(context.Context, *pgconn.PgConn) error,
) error {
	ctx, cancel := context.WithTimeout(ctx, sessionTimeout)
	defer cancel()
	params := pgsession.GuardedSettings(b.runner.Major(), settings)
	maps.Copy(params, more)
	conn, err := b.dialer.ConnectAs(ctx, false, postgres.Superuser, b.database, params)
	if err != nil {
		return err
	}
	defer conn.Conn().Close() // after an interruption, the driver would keep it open for a while
	defer pgsession.CloseSession(conn)
	return f(ctx, conn)
}

func (b *builder) listAll(ctx context.Context) (all []index, err error) {
	err = b.session(ctx, nil, func(ctx context.Context, conn *pgconn.PgConn) error {
		_, err := pgsession.QueryJSON(ctx, conn, indexesQuery, &all)
		return err
	})
	return all, err
}

// list returns the indexes of the affected tables.
func (b *builder) list(ctx context.Context, files []string) ([]index, error) {
	all, err := b.listAll(ctx)
	affectedTables(b.tables, all, files)
	return slices.DeleteFunc(all, func(i index) bool { return !b.tables[i.Table] }), err
}

func (b *builder) rebuildAll(ctx context.Context, files []string) error {
	if err := b.dropLeftovers(ctx, files); err != nil {
		return err
	}
	indexes, err := b.list(ctx, files)
	if err != nil {
		return err
	}
	return b.rebuildEach(ctx, indexes)
}

// rebuildEach continues after most failures.
func (b *builder) rebuildEach(ctx context.Context, indexes []index) error {
	indexes = slices.DeleteFunc(indexes, func(i index) bool { return !i.Valid || b.rebuilt[i.Name] })
	if len(indexes) == 0 {
		return nil
	}
	if err := b.checkHeaps(ctx, indexes); err != nil {
		return err
	}

	var reported error // duplicate keys, or else the first failure
	for n, i := range indexes {
		if b.starting != nil {
			b.starting(i.Name, n+1, len(indexes))
		}
		err := b.rebuild(ctx, i)
		b.rebuilt[i.Name] = err == nil

		hasDuplicates := errors.Is(err, postgres.ErrDuplicateKeys)
		if hasDuplicates {
			b.duplicated = append(b.duplicated, i)
		}
		isFirstFailure := err != nil && reported == nil
		if isFirstFailure || hasDuplicates {
			reported = fmt.Errorf("index %s: %w", i.Name, err)
		}
		if ctx.Err() != nil || pgsession.SQLState(err) == pgsession.LockNotAvailable { // the others would wait too
			break
		}
	}

	if reported == nil {
		return nil
	}
	return errors.Join(reported, b.dropLeftovers(ctx, nil))
}

const uniqueViolation = "23505"

func (b *builder) checkHeaps(ctx context.Context, indexes []index) error {
	var heaps []string
	for _, i := range indexes {
		heaps = append(heaps, i.HeapFile)
	}
	return b.scrubber.CheckHeaps(ctx, b.database, heaps)
}

// rebuild relies on REINDEX running an index's code as the table's owner, without a way back.
func (b *builder) rebuild(ctx context.Context, i index) error {
	// Before PostgreSQL 17, that code may depend on the default search path.
	more := map[string]string{"search_path": `"$user", public`}
	// With this setting, each TOAST value that is read logs a warning.
	more["ignore_system_indexes"] = strconv.FormatBool(i.Catalog)
	if i.Catalog {
		maps.Copy(more, catalogCommit)
	}

	sql := "REINDEX INDEX "
	concurrently := !b.exclusive && !i.Catalog && !i.Exclusion
	if concurrently {
		sql += "CONCURRENTLY "
	}
	if concurrently || b.exclusive {
		more["lock_timeout"] = longLockWait
	}
	if err := b.checkSpace(i); err != nil {
		return err
	}

	err := b.execute(ctx, more, sql+i.Name)
	ofAnApplication := !postgres.IsOwnDatabase(b.database) && !i.Catalog
	if ofAnApplication && pgsession.SQLState(err) == uniqueViolation {
		return duplicateKeysError(err)
	}
	return err
}

func (b *builder) execute(ctx context.Context, more map[string]string, sql string) error {
	return b.session(ctx, more, func(ctx context.Context, conn *pgconn.PgConn) error {
		return pgsession.Execute(ctx, conn, sql)
	})
}

func (b *builder) checkSpace(i index) error {
	data := os.DirFS(b.cfg.DataDir)
	segments, _ := fs.Glob(data, i.File+".*") // the pattern is valid
	need := int64(reserveBytes)
	for _, file := range append(segments, i.File) {
		if info, err := fs.Stat(data, file); err == nil {
			need += spaceFactor * info.Size()
		}
	}
	space, err := b.dir.Space(filepath.Join(b.cfg.DataDir, path.Dir(i.File)))
	if err == nil && space.Free < need {
		return fmt.Errorf("%w: it needs %s, and %s are free", postgres.ErrNoRoom,
			bytesize.Format(need), bytesize.Format(space.Free))
	}
	return err
}

// dropLeftovers can't hit a build that is still running: that holds the table's lock until its copy
// has another name.
func (b *builder) dropLeftovers(ctx context.Context, files []string) error {
	indexes, err := b.list(ctx, files)
	for _, i := range indexes {
		if err == nil && i.Leftover {
			err = b.execute(ctx, map[string]string{"lock_timeout": longLockWait}, "DROP INDEX CONCURRENTLY IF EXISTS "+i.Name)
		}
	}
	return err
}
