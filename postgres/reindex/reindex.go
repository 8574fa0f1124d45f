// Package reindex rebuilds indexes on a primary, after a collation has changed or the other node's
// copy was damaged. A read of a lost page there marks its index entries as dead, and WAL carries the
// marks here.
package reindex

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/damage"
	"kineshim/postgres"
	"kineshim/postgres/pgconf"
	"kineshim/postgres/pgexec"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/postmaster"
	"kineshim/postgres/scrub"
	"kineshim/postgres/statedir"
)

// firstSafe is PostgreSQL 14.4. Before it, REINDEX could run an application's code as the superuser
// (CVE-2022-1552), or omit rows.
const firstSafe = 140004

var errUnsafeVersion = errors.New("REINDEX is unsafe before PostgreSQL 14.4: upgrade it")

// Reindexer takes no operation lock. Concurrent calls run one after the other.
type Reindexer struct {
	cfg      *postgres.Config
	dir      *statedir.Dir
	dialer   *pgsession.Dialer
	runner   *pgexec.Runner
	conf     *pgconf.Writer
	process  *postmaster.Supervisor
	scrubber *scrub.Scrubber

	mu sync.Mutex
	// unfinished is the last job, if it has failed.
	unfinished *job
}

// job remembers its progress, so that one index that keeps failing doesn't have all rebuilt again.
type job struct {
	places []damage.Place
	// timeline changes if this node has been a standby meanwhile.
	timeline  string
	databases map[database]*progress
}

// progress is that of a job in one database.
type progress struct {
	// tables are the affected ones. A place no longer leads to its table once its index is rebuilt.
	tables  map[uint32]bool
	rebuilt map[string]bool
}

func (j *job) in(db database) *progress {
	if j.databases[db] == nil {
		j.databases[db] = &progress{tables: map[uint32]bool{}, rebuilt: map[string]bool{}}
	}
	return j.databases[db]
}

// New returns a Reindexer that uses the given parts.
func New(
	cfg *postgres.Config, dir *statedir.Dir, runner *pgexec.Runner, dialer *pgsession.Dialer, conf *pgconf.Writer,
	process *postmaster.Supervisor, scrubber *scrub.Scrubber,
) *Reindexer {
	return &Reindexer{
		cfg: cfg, dir: dir, runner: runner, dialer: dialer, conf: conf, process: process, scrubber: scrubber,
	}
}

// Reindex rebuilds the indexes of the tables at some places, concurrently where PostgreSQL can. It
// skips templates, and what no longer exists. It refuses if those tables are damaged here too, since
// their indexes may be the only evidence of that. The error wraps postgres.ErrNoRoom if an index
// doesn't fit, and postgres.ErrDuplicateKeys if an application's table has those. After any error,
// another call continues the work, and removes what was left.
//
// Tables with duplicate keys are stored with the data. Each later call, on any primary and even without
// places, includes them until one succeeds.
func (r *Reindexer) Reindex(ctx context.Context, places []damage.Place) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.reindex(ctx, places); err != nil {
		return fmt.Errorf("rebuild indexes: %w", err)
	}
	r.unfinished = nil
	return nil
}

func (r *Reindexer) reindex(ctx context.Context, places []damage.Place) error {
	s, err := r.readServer(ctx)
	if err != nil {
		return err
	}
	if j := r.unfinished; j == nil || j.timeline != s.Timeline || !slices.Equal(j.places, places) {
		r.unfinished = &job{places: slices.Clone(places), timeline: s.Timeline, databases: map[database]*progress{}}
	}

	found, err := r.rebuildDatabases(ctx, s, places)
	return r.keepDuplicates(ctx, s.duplicates, found, err)
}

func (r *Reindexer) rebuildDatabases(ctx context.Context, s server, places []damage.Place) ([]duplicate, error) {
	var found []duplicate
	var errs []error
	for _, db := range s.Databases {
		b := &builder{Reindexer: r, progress: r.unfinished.in(db), database: db.Name}
		for _, d := range s.duplicates {
			if d.Database == db.OID {
				b.tables[d.Table] = true
			}
		}

		here := db.among(places)
		if len(here) == 0 && len(b.tables) == 0 {
			continue
		}
		if s.Version < firstSafe {
			return nil, errUnsafeVersion
		}

		if err := b.rebuildAll(ctx, here); err != nil {
			errs = append(errs, fmt.Errorf("database %s: %w", db.Name, err))
		}
		for _, i := range b.duplicated {
			found = append(found, duplicate{db.OID, i.Table, "database " + db.Name + ": index " + i.Name})
		}
	}
	return found, errors.Join(errs...)
}

type server struct {
	Version   int
	Timeline  string
	Databases []database

	duplicates []duplicate
}

const serverQuery = `SELECT json_build_object('version', current_setting('server_version_num')::int,
	'timeline', left(pg_walfile_name(pg_current_wal_lsn()), 8),
	'databases', json_agg(json_build_object('oid', oid::text, 'name', datname) ORDER BY oid))
	FROM pg_database WHERE datallowconn AND datconnlimit <> -2
		AND datname NOT IN ('template0', 'template1', '` + postgres.Staging + `')`

func (r *Reindexer) readServer(ctx context.Context) (s server, err error) {
	b := &builder{Reindexer: r, database: "postgres"}
	err = b.session(ctx, nil, func(ctx context.Context, conn *pgconn.PgConn) error {
		if err := pgsession.MustBePrimary(ctx, conn); err != nil {
			return err
		}
		if _, err := pgsession.QueryJSON(ctx, conn, serverQuery, &s); err != nil {
			return err
		}
		return pgsession.DuplicatesNote.Read(ctx, conn, &s.duplicates)
	})
	return s, err
}
