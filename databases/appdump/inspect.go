package appdump

import (
	"context"
	"crypto/sha256"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/postgres"
	"kineshim/postgres/admin"
	pb "kineshim/proto"
)

const inspectTimeout = 10 * time.Second

// inspectQuery relies on OIDs below 16384 being PostgreSQL's own. The database's owner can't
// influence it, because the search path has only pg_catalog. The statistics count changes to the
// schema too, because those are rows of the catalogs. They are lost in a crash.
const inspectQuery = `SELECT d.oid, EXISTS (SELECT FROM pg_class
			WHERE oid >= 16384 AND relpersistence <> 't' AND relkind NOT IN ('i', 'I', 't', 'c')
			AND oid NOT IN (SELECT objid FROM pg_depend WHERE classid = 'pg_class'::regclass AND deptype = 'e'))
		OR EXISTS (SELECT FROM pg_largeobject_metadata)
		OR EXISTS (SELECT FROM pg_proc WHERE proowner = d.datdba AND NOT pg_is_other_temp_schema(pronamespace)),
		shobj_description(d.oid, 'pg_database'), ` + admin.DatabaseSettings + `,
		CASE WHEN current_setting('track_counts')::bool THEN concat_ws(' ', d.oid, pg_postmaster_start_time(),
			stats_reset, tup_inserted, tup_updated, tup_deleted) END
	FROM pg_database d JOIN pg_stat_database ON datid = d.oid WHERE d.datname = current_database()`

// awaitsRestore is the comment of a database that a recovery has yet to restore. A restore creates
// another database, which lacks it.
const awaitsRestore = "kineshim: not restored from the backup yet"

// state is the result of inspectQuery.
type state struct {
	id, comment, counters string
	hasContent            bool
	settings              []byte
}

func (d Databases) inspect(ctx context.Context, name string) (s state, err error) {
	err = d.withSession(ctx, name, func(ctx context.Context, conn *pgconn.PgConn) error {
		r := conn.ExecParams(ctx, inspectQuery, nil, nil, nil, nil).Read()
		if r.Err == nil {
			row := r.Rows[0]
			s = state{
				id: string(row[0]), hasContent: string(row[1]) == "t", comment: string(row[2]), settings: row[3],
				counters: string(row[4]),
			}
		}
		return r.Err
	})
	return s, err
}

// withSession runs f in a superuser's session in a configured database.
func (d Databases) withSession(ctx context.Context, name string, f func(context.Context, *pgconn.PgConn) error) error {
	if _, err := d.find(name); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	conn, err := d.Postgres.Process.ConnectToInspect(ctx, name)
	if err == nil {
		defer conn.Close(ctx)
		err = f(ctx, conn)
	}
	if err != nil {
		return fmt.Errorf("inspect database %s: %w", name, err)
	}
	return nil
}

// Inspect returns a database's ID, which Restore changes, and whether it has tables, functions or large
// objects besides its extensions'.
func (d Databases) Inspect(ctx context.Context, name string) (id string, hasContent bool, _ error) {
	s, err := d.inspect(ctx, name)
	return s.id, s.hasContent, err
}

// Describe returns what a dump needs besides the content. It works on the primary only, and fails
// for a database that must not be dumped.
func (d Databases) Describe(ctx context.Context, name string) (*pb.DatabaseDescription, error) {
	if !d.IsPrimary() {
		return nil, postgres.ErrNotPrimary
	}
	s, err := d.inspect(ctx, name)
	if err != nil {
		return nil, err
	}
	description := &pb.DatabaseDescription{Settings: s.settings, Skip: strings.HasPrefix(s.comment, awaitsRestore)}
	if description.Skip && s.hasContent {
		return nil, fmt.Errorf("the recovery has not restored it, and a dump would replace the good one. Restore it with "+
			"shimctl backup restore --database %s --no-undo. To keep what it has now, run this in it: "+
			`COMMENT ON DATABASE "%[1]s" IS NULL`, name)
	}
	if s.counters != "" {
		description.Version = fmt.Sprintf("%x", sha256.Sum256(append([]byte(s.counters), s.settings...)))
	}
	return description, nil
}

// HoldBackups keeps a database out of the backup until it is restored, or releases it.
func (d Databases) HoldBackups(ctx context.Context, name string, hold bool) error {
	s, err := d.inspect(ctx, name)
	if err != nil || hold == strings.HasPrefix(s.comment, awaitsRestore) {
		return err
	}
	comment := "NULL"
	if hold {
		comment = "'" + awaitsRestore + "'"
	}
	return d.withSession(ctx, name, func(ctx context.Context, conn *pgconn.PgConn) error {
		return conn.Exec(ctx, fmt.Sprintf(`COMMENT ON DATABASE "%s" IS %s`, name, comment)).Close()
	})
}
