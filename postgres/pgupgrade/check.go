package pgupgrade

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/bytesize"
	"kineshim/internal/disk"
	"kineshim/postgres"
	"kineshim/postgres/datadir"
	"kineshim/postgres/pgsession"
)

// Refusals is an error that lists everything that can't be copied without loss, each with a remedy.
// It is complete, so that an operator need not try again for the next item.
type Refusals []string

func (r Refusals) Error() string {
	return "the upgrade has these obstacles: " + strings.Join(r, "; ")
}

// source describes the primary's databases.
type source struct {
	identity
	databases []database
}

// database is one database to be copied.
type database struct {
	Name string
	OID  uint32
	// Owner is the role with whose privileges an application's code runs. It is "" for a database that
	// only kineshim or a superuser can change.
	Owner string
	// Size is the size of its files.
	Size uint64
	// Tables are the tables that hold rows, quoted and with their schemas. They include partitions,
	// but not partitioned tables.
	Tables []string
	// Keyless are those of the tables that have no replica identity, such as a primary key.
	Keyless []string
	// Unpublished are those that our publication lacks. A table that was created between this list and
	// the copy's snapshot is in the copy and its digest, but gets no later changes.
	Unpublished []string
	// ExtensionSchemas are the quoted schemas of its extensions.
	ExtensionSchemas []string
	// Refused are its obstacles.
	Refused []string
}

// Check examines the primary and changes nothing. Refusals lists what can't be copied. The notes are
// for the operator, and may come with Refusals.
func (u *Successor) Check(ctx context.Context) (notes []string, _ error) {
	s, err := u.look(ctx)
	var refused Refusals
	if err == nil || errors.As(err, &refused) {
		notes = u.notes(s)
		for _, a := range u.cfg.Node.Applications {
			for _, missing := range u.server.Conf.Packages().Missing(ctx, a) {
				refused = append(refused, missing.Error())
				err = refused
			}
		}
		// Some exist in one major version only.
		if settings := u.server.CheckSettings(ctx); settings != nil {
			err = append(refused, settings.Error())
		}
	}
	if err != nil {
		return notes, fmt.Errorf("check for the upgrade: %w", err)
	}
	return notes, nil
}

func (u *Successor) look(ctx context.Context) (source, error) {
	var s source
	if err := datadir.CheckReplaceable(u.cfg.Node.DataDir); err != nil { // by the copy, when it takes over
		return s, err
	}
	conn, err := session(ctx, u.onSource, "postgres")
	if err != nil {
		return s, err
	}
	defer pgsession.CloseSession(conn)
	if s.identity, err = identify(ctx, conn); err != nil {
		return s, err
	}
	var refused Refusals
	if err := query(ctx, conn, clusterQuery, &refused); err != nil {
		return s, err
	}
	if err := query(ctx, conn, `SELECT json_agg(json_build_object('name', datname, 'oid', oid::bigint,
		'size', pg_database_size(oid))
			ORDER BY datname = 'postgres', datname)
		FROM pg_database WHERE datallowconn AND datname NOT IN ('template0', 'template1')`, &s.databases); err != nil {
		return s, err
	}
	err = in(ctx, u.onSource, "template1", func(conn *pgconn.PgConn) error {
		var own int
		err := query(ctx, conn,
			`SELECT to_json((SELECT count(*) FROM pg_class WHERE oid >= 16384) + (SELECT count(*) FROM pg_proc
				WHERE oid >= 16384)
			+ (SELECT count(*) FROM pg_extension WHERE oid >= 16384))`,
			&own)
		if own > 0 {
			refused = append(
				refused,
				fmt.Sprintf("database template1 has %d tables, functions or extensions of its own: drop them, "+
					"and create them again afterwards",
					own),
			)
		}
		return err
	})
	if err != nil {
		return s, err
	}
	replicated := 0
	for i := range s.databases {
		d := &s.databases[i]
		err := in(ctx, u.onSource, d.Name, func(conn *pgconn.PgConn) error { return query(ctx, conn, databaseQuery, d) })
		if err != nil {
			return s, err
		}
		if len(d.Keyless) > 0 && !u.acceptsBlockedUpdates {
			refused = append(refused, d.blockedUpdates()+": to accept that, add --accept-blocked-updates")
		}
		if len(d.Tables) > 0 {
			replicated++
		}
		for _, r := range d.Refused {
			refused = append(refused, "database "+d.Name+": "+r)
		}
	}
	var slots int // each database needs one, and a WAL sender, of which there are at least as many
	if err := in(ctx, u.onSource, "template1", func(conn *pgconn.PgConn) error {
		return query(ctx, conn, `SELECT to_json(current_setting('max_replication_slots')::int)`, &slots)
	}); err != nil {
		return s, err
	}
	switch maxReplicated := postgres.ReplicatedDatabases(u.cfg.Node.Applications); {
	case replicated > maxReplicated:
		refused = append(
			refused,
			fmt.Sprintf("%d databases have tables, but at most %d can be replicated at once: dump and drop the smallest, "+
				"and restore them afterwards",
				replicated, maxReplicated),
		)
	case replicated > slots-postgres.OwnWALSenders:
		refused = append(refused, fmt.Sprintf("the primary has started with too few replication slots for %d databases: "+
			"after any pending shimctl upgrade-finish, run: sudo shimctl maintenance restart", replicated))
	}
	if len(refused) > 0 {
		return s, refused
	}
	return s, nil
}

// clusterQuery returns the refusals that concern the whole cluster.
const clusterQuery = `SELECT coalesce(json_agg(r), '[]') FROM (
	SELECT 'wal_level is ' || current_setting('wal_level') || ' on the primary: restart its kineshim' AS r
		WHERE current_setting('wal_level') <> 'logical'
	UNION ALL SELECT 'tablespace ' || quote_ident(spcname) || ': move what is in it to pg_default and drop it'
		FROM pg_tablespace WHERE spcname NOT IN ('pg_default', 'pg_global')
	UNION ALL SELECT 'database ' || quote_ident(datname) ||
		' does not allow connections, so it can''t be read: ALTER DATABASE ' || quote_ident(datname)
		|| ' ALLOW_CONNECTIONS true, or drop it' FROM pg_database WHERE NOT datallowconn AND datname <> 'template0'
	UNION ALL SELECT format('role %I owns a database, and must be able to load it: ALTER ROLE %1$I LOGIN', rolname)
		FROM pg_roles WHERE NOT rolcanlogin AND NOT rolsuper AND oid IN (SELECT datdba FROM pg_database)
	UNION ALL SELECT 'prepared transaction ' || quote_literal(gid) || ' in database ' || database
		|| ': COMMIT PREPARED or ROLLBACK PREPARED'
		FROM pg_prepared_xacts
	UNION ALL SELECT 'subscription ' || quote_ident(subname)
		|| ': it would receive everything again: drop it, and create it again afterwards'
		FROM pg_subscription
) all_of_them`

// databaseQuery returns a database's tables and the refusals that concern it. Which tables
// PostgreSQL publishes, and how it identifies their rows, follows its is_publishable_class and
// RelationGetReplicaIndex; which types it can compare follows its GetDefaultOpClass.
//
// Tables created in single-user mode have low OIDs, so PostgreSQL considers them its own. These are
// kineshim.epoch and kineshim.probe. Only a promotion writes the former, and then everything is
// copied again; the latter's contents don't matter.
const databaseQuery = `WITH t AS MATERIALIZED (
	SELECT c.oid, format('%I.%I', n.nspname, c.relname) AS name, c.relreplident = 'f' AS whole,
		pg_get_replica_identity_index(c.oid) AS key,
		c.relrowsecurity AND c.relforcerowsecurity AS forced
	FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
	WHERE c.relkind = 'r' AND c.relpersistence = 'p' AND c.oid >= 16384
), owner AS (
	SELECT o.oid, rolname, rolsuper FROM pg_database JOIN pg_roles o ON o.oid = datdba
	WHERE datname = current_database() AND datname NOT IN ('postgres', '` + postgres.Database + `')
), r AS (
	SELECT 'table ' || name || ' has REPLICA IDENTITY FULL, but values in column ' || quote_ident(attname)
		|| ' can''t be compared: ALTER TABLE ' || name || ' REPLICA IDENTITY DEFAULT' AS r
		FROM t JOIN pg_attribute a ON a.attrelid = t.oid JOIN pg_type y ON y.oid = a.atttypid
		WHERE whole AND attnum > 0 AND NOT attisdropped AND y.typtype = 'b' AND y.typcategory <> 'A' AND NOT EXISTS (
			SELECT FROM pg_opclass o WHERE o.opcdefault AND (o.opcintype = y.oid OR EXISTS (
				SELECT FROM pg_cast WHERE castsource = y.oid AND casttarget = o.opcintype AND castmethod = 'b'
					AND castcontext = 'i'))
				AND o.opcmethod IN (SELECT oid FROM pg_am WHERE amname IN ('btree', 'hash')))
	UNION ALL SELECT 'table ' || name || ' has the generated column ' || quote_ident(attname)
		|| ' in its key, which is not replicated: '
		|| 'ALTER TABLE ' || name || ' REPLICA IDENTITY USING INDEX one without it'
		FROM t JOIN pg_index i ON i.indexrelid = t.key JOIN pg_attribute a ON a.attrelid = t.oid
			AND a.attnum = ANY (i.indkey) WHERE a.attgenerated <> ''
	UNION ALL SELECT 'trigger ' || quote_ident(tgname) || ' of table ' || name
		|| ' fires for replicated rows too, and would run twice: ALTER TABLE ' || name
		|| ' ENABLE TRIGGER ' || quote_ident(tgname)
		FROM t JOIN pg_trigger ON tgrelid = t.oid WHERE tgenabled IN ('A', 'R') AND NOT tgisinternal
			AND tgname <> 'kineshim_guard'
	UNION ALL SELECT 'table ' || name || ' has row-level security forced on its owner, '
		|| 'the role that applies replicated rows: ALTER TABLE ' || name
		|| ' NO FORCE ROW LEVEL SECURITY until the upgrade is done' FROM t WHERE forced
	UNION ALL SELECT format('%s belongs to %s, so the database''s owner can''t load it: ALTER TABLE %1$s OWNER TO %3$I',
			c.oid::regclass, relowner::regrole, rolname)
		FROM pg_class c, owner WHERE relkind IN ('r', 'p', 'm') AND relpersistence <> 't' AND c.oid >= 16384
			AND relowner NOT IN (owner.oid, 'pg_database_owner'::regrole)
			AND c.oid NOT IN (SELECT objid FROM pg_depend WHERE classid = 'pg_class'::regclass AND deptype = 'e')
	UNION ALL SELECT count(*) || ' large objects, which are not replicated: '
		|| 'store them in columns of type bytea, and remove them with vacuumlo'
		FROM pg_largeobject_metadata HAVING count(*) > 0
)
SELECT json_build_object('tables', (SELECT coalesce(json_agg(name ORDER BY name), '[]') FROM t),
	'keyless', (SELECT coalesce(json_agg(name ORDER BY name), '[]') FROM t WHERE key IS NULL AND NOT whole),
	'unpublished', (SELECT coalesce(json_agg(name ORDER BY name), '[]') FROM t WHERE oid NOT IN (
		SELECT prrelid FROM pg_publication_rel JOIN pg_publication p ON p.oid = prpubid WHERE pubname = '` + mark + `')),
	'owner', (SELECT rolname FROM owner WHERE NOT rolsuper),
	'extensionSchemas', (SELECT json_agg(DISTINCT extnamespace::regnamespace::text) FROM pg_extension),
	'refused', (SELECT coalesce(json_agg(r ORDER BY r), '[]') FROM r))`

// fits checks that the new version has the needed extensions, and that the disk has space for the
// copy.
func (u *Successor) fits(ctx context.Context, s source) error {
	var available []string
	err := in(ctx, u.here, "template1", func(conn *pgconn.PgConn) error {
		return query(ctx, conn, `SELECT json_agg(quote_literal(name)) FROM pg_available_extensions`, &available)
	})
	if err != nil {
		return err
	}
	var refused Refusals
	for _, d := range s.databases {
		var missing []string
		err := in(ctx, u.onSource, d.Name, func(conn *pgconn.PgConn) error {
			return query(ctx, conn,
				`SELECT coalesce(json_agg(extname), '[]') FROM pg_extension WHERE extname NOT IN (`+strings.Join(available,
					", ")+`)`,
				&missing)
		})
		if err != nil {
			return err
		}
		for _, m := range missing {
			refused = append(
				refused,
				fmt.Sprintf("database %s: extension %s is not installed on this machine for the new version: install it",
					d.Name, m),
			)
		}
	}
	if len(refused) > 0 {
		return refused
	}
	return nil
}

// ErrNoRoom: the copy doesn't fit on the disk beside the node's own data.
var ErrNoRoom = errors.New("not enough free space for the copy")

// maxWAL is how much WAL PostgreSQL keeps while it is being filled, with max_wal_size at its
// default.
const maxWAL = 1 << 30

// checkDisk checks the disk before anything is copied.
func (u *Successor) checkDisk(s source) error {
	d, err := disk.Look(filepath.Dir(u.dir))
	if err != nil {
		return err
	}
	var size uint64
	for _, each := range s.databases {
		size += each.Size
	}
	return checkSpace(size, d)
}

// checkSpace returns an error if a copy of that many bytes would leave the disk nearly full,
// because the primary would then stop relying on this node.
func checkSpace(size uint64, d disk.State) error {
	need := size + min(size, maxWAL) + uint64(d.LowMark())
	if uint64(max(d.Free, 0)) < need {
		return fmt.Errorf("%w: with its WAL and a reserve it needs %s, but %s are free", ErrNoRoom,
			bytesize.Format(need), bytesize.Format(d.Free))
	}
	return nil
}
