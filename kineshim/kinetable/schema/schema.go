// Package schema defines what kineshim adds to kine's database: columns, side tables, storage
// parameters and the guard. It compares PostgreSQL's catalog with that, and returns the statements
// for the difference. It does no I/O.
package schema

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
)

// Our names in the schema of kine's table.
const (
	DigestColumn = "ks_digest" // in kine's table
	StateTable   = "kineshim_state"
	LeaseTable   = "kineshim_lease"
	CompactIndex = "kineshim_compact_index"
)

// KineUniqueIndex is the index by which kine notices lost races.
const KineUniqueIndex = "kine_name_prev_revision_uindex"

// KineIndexes are needed only by kine's SQL. kine creates missing ones when it starts.
var KineIndexes = []string{
	"kine_name_index", "kine_name_id_index", "kine_id_deleted_index", "kine_prev_revision_index", KineUniqueIndex,
	"kine_list_query_index",
}

// Shape holds what differs between kine tables created by different versions.
type Shape struct {
	MaxNameBytes int    // length of the name column in characters; 0 is no limit but the btree's
	UTF8         bool   // the database's encoding; otherwise only ASCII is safe in name
	Sequence     string // the id's sequence for setval, schema-qualified and quoted
	MaxID        int64  // the greatest ID that fits into all ID columns
}

// createKine is kine's own statement from its pkg/drivers/pgsql; %s is the table's name.
const createKine = `CREATE TABLE %s (id BIGSERIAL PRIMARY KEY, name text COLLATE "C", created INTEGER, deleted INTEGER,
	create_revision BIGINT, prev_revision BIGINT, lease INTEGER, value bytea, old_value bytea)`

// addedColumns are added to kine's table. All are nullable, so that kine's statements still work.
var addedColumns = []attribute{
	{Name: "ks_revision", Type: "int8"}, {Name: "ks_version", Type: "int8"}, {Name: "ks_create", Type: "int8"},
	{Name: "ks_lease", Type: "int8"}, {Name: "ks_key", Type: "bytea"}, {Name: "ks_attempt", Type: "int8"},
	{Name: DigestColumn, Type: "int8"},
}

// autovacuumDelayMS limits the rate of autovacuum's WAL, together with the server's vacuum_cost_page_dirty.
const autovacuumDelayMS = "1"

// Storage makes autovacuum keep up with steady churn, whatever the table's size. The default
// threshold is a share of the rows, which is a gigabyte of garbage in a large table. The thresholds
// for inserts and ANALYZE are more than the changes between two calls of Vacuum. Truncation is
// off because its exclusive lock would stall commits; new rows use the space. Rows of up to 4 kB
// stay in one piece: an update holds two values, which PostgreSQL would otherwise move out of line,
// at twice the cost of the write. Settings made by an operator aren't changed.
var Storage = []struct{ Name, Value string }{
	{"autovacuum_vacuum_scale_factor", "0"},
	{"autovacuum_vacuum_threshold", "5000"},
	{"autovacuum_vacuum_insert_scale_factor", "0"},
	{"autovacuum_vacuum_insert_threshold", "500000"},
	{"autovacuum_analyze_scale_factor", "0"},
	{"autovacuum_analyze_threshold", "1000000"},
	{"autovacuum_vacuum_cost_delay", autovacuumDelayMS},
	{"vacuum_truncate", "off"},
	{"toast_tuple_target", "4080"},
}

// onToast reports whether the setting also exists for the TOAST table, which PostgreSQL never
// analyzes.
func onToast(setting string) bool {
	return !strings.Contains(setting, "analyze") && setting != "toast_tuple_target"
}

// Catalog holds the result of CatalogSQL.
type Catalog struct {
	Encoding                string
	Role, Schema            string // Schema is where kine finds its table or would create it
	MayCreate               bool
	Table                   *Table
	Guard                   *string // the source of the guard's function
	State, Lease, Sequenced bool    // whether the side tables and a sequence of kine's name exist
	Lineage, Access, Digest bool    // whether the state has these columns
	Quota                   bool    // whether it has those of the memory quota
	Strangers               []object
}

// Table describes kine's table.
type Table struct {
	Kind, Persistence     string
	Columns               []attribute
	Identity              string // of id: "", "d" (by default) or "a" (always)
	Primary, CompactIndex bool
	Kine                  []string // which of kine's own indexes exist
	Guarded               bool     // the trigger exists and is correct
	Options, ToastOptions []string
	Toast                 bool
	Sequence              *Sequence
}

type attribute struct {
	Name, Type string
	Modifier   int // PostgreSQL's atttypmod: -1, or for varchar the length + 4
}

// Sequence describes the sequence of the column id.
type Sequence struct {
	Schema, Name, Type string
	Max                int64
	Last               *int64 // nil if it was never called
}

// object is something that our role must own but doesn't.
type object struct{ Kind, Name, Owner string }

// CatalogSQL returns one row with a catalog as JSON. It reads only PostgreSQL's catalog, so it
// works whatever exists.
var CatalogSQL = fmt.Sprintf(`
WITH place AS MATERIALIZED (
	SELECT c.oid AS rel, coalesce(c.relnamespace, (SELECT oid FROM pg_namespace WHERE nspname = current_schema())) AS nsp,
		c.relkind, c.relpersistence, c.relowner, c.reloptions, c.reltoastrelid,
		(SELECT attnum FROM pg_attribute WHERE attrelid = c.oid AND attname = 'id' AND NOT attisdropped) AS id
	FROM (SELECT to_regclass('kine') AS found) f LEFT JOIN pg_class c ON c.oid = f.found
), ours AS MATERIALIZED (
	SELECT c.oid, c.relname, c.relkind, c.relowner FROM pg_class c, place
	WHERE c.relnamespace = place.nsp AND c.relname IN ('%[1]s', '%[2]s', 'kine_id_seq')
), serial AS MATERIALIZED (
	SELECT d.refobjid AS oid FROM place JOIN pg_attrdef a ON a.adrelid = place.rel AND a.adnum = place.id
		JOIN pg_depend d ON d.classid = 'pg_attrdef'::regclass AND d.objid = a.oid AND d.refclassid = 'pg_class'::regclass
		JOIN pg_class s ON s.oid = d.refobjid AND s.relkind = 'S'
	UNION ALL
	SELECT d.objid FROM place JOIN pg_depend d ON d.refclassid = 'pg_class'::regclass AND d.refobjid = place.rel
		AND d.refobjsubid = place.id AND d.classid = 'pg_class'::regclass AND d.deptype = 'i'
		JOIN pg_class s ON s.oid = d.objid AND s.relkind = 'S'
	LIMIT 1
), guard AS MATERIALIZED (
	SELECT p.oid, p.prosrc, p.proowner FROM pg_proc p, place
	WHERE p.proname = '%[3]s' AND p.pronamespace = place.nsp AND p.pronargs = 0
), owned AS (
	SELECT 'TABLE' AS kind, rel::regclass::text AS name, relowner AS owner FROM place WHERE rel IS NOT NULL
	UNION ALL SELECT CASE relkind WHEN 'S' THEN 'SEQUENCE' ELSE 'TABLE' END, oid::regclass::text, relowner FROM ours
	UNION ALL SELECT 'SEQUENCE', oid::regclass::text, relowner FROM pg_class WHERE oid IN (SELECT oid FROM serial)
	UNION ALL SELECT 'FUNCTION', oid::regprocedure::text, proowner FROM guard
)
SELECT json_build_object(
	'encoding', getdatabaseencoding(),
	'role', current_user,
	'schema', coalesce((SELECT nspname FROM pg_namespace WHERE oid = place.nsp), ''),
	'maycreate', coalesce(has_schema_privilege(place.nsp, 'CREATE'), false),
	'guard', (SELECT prosrc FROM guard),
	'state', EXISTS (SELECT FROM ours WHERE relname = '%[1]s'),
	'lineage', EXISTS (SELECT FROM ours JOIN pg_attribute a ON a.attrelid = ours.oid WHERE relname = '%[1]s'
		AND attname = 'lineage'
		AND NOT attisdropped),
	'access', EXISTS (SELECT FROM ours JOIN pg_attribute a ON a.attrelid = ours.oid WHERE relname = '%[1]s'
		AND attname = 'access'
		AND NOT attisdropped),
	'digest', EXISTS (SELECT FROM ours JOIN pg_attribute a ON a.attrelid = ours.oid WHERE relname = '%[1]s'
		AND attname = 'digest' AND NOT attisdropped),
	'quota', EXISTS (SELECT FROM ours JOIN pg_attribute a ON a.attrelid = ours.oid WHERE relname = '%[1]s'
		AND attname = 'baseline_bytes' AND NOT attisdropped),
	'lease', EXISTS (SELECT FROM ours WHERE relname = '%[2]s'),
	'sequenced', EXISTS (SELECT FROM ours WHERE relname = 'kine_id_seq'),
	'strangers', (SELECT json_agg(DISTINCT jsonb_build_object('kind', kind, 'name', name, 'owner', pg_get_userbyid(owner)))
		FROM owned WHERE NOT pg_has_role(owner, 'USAGE')),
	'table', CASE WHEN place.rel IS NOT NULL THEN json_build_object(
		'kind', place.relkind, 'persistence', place.relpersistence, 'toast', place.reltoastrelid <> 0,
		'options', place.reloptions,
		'toastoptions', (SELECT reloptions FROM pg_class WHERE oid = place.reltoastrelid),
		'identity', (SELECT attidentity FROM pg_attribute WHERE attrelid = place.rel AND attnum = place.id),
		'columns', (SELECT json_agg(json_build_object('name', attname, 'type', t.typname, 'modifier', atttypmod))
			FROM pg_attribute JOIN pg_type t ON t.oid = atttypid WHERE attrelid = place.rel AND attnum > 0 AND NOT attisdropped),
		'primary', EXISTS (SELECT FROM pg_index WHERE indrelid = place.rel AND indisunique AND indisvalid AND indpred IS NULL
			AND indnkeyatts = 1 AND indkey[0] = place.id),
		'compactindex', EXISTS (SELECT FROM pg_index i JOIN pg_class c ON c.oid = i.indexrelid
			WHERE i.indrelid = place.rel AND c.relname = '%[4]s' AND i.indisvalid),
		'kine', (SELECT json_agg(c.relname) FROM pg_index i JOIN pg_class c ON c.oid = i.indexrelid
			WHERE i.indrelid = place.rel AND c.relname IN ('%[5]s')
				AND NOT EXISTS (SELECT FROM pg_constraint WHERE conindid = i.indexrelid)),
		'guarded', EXISTS (SELECT FROM pg_trigger JOIN guard ON guard.oid = tgfoid
			WHERE tgrelid = place.rel AND tgname = '%[3]s' AND tgtype = %[6]d AND tgenabled = 'A'),
		'sequence', (SELECT json_build_object('schema', n.nspname, 'name', c.relname, 'type', t.typname, 'max', q.seqmax,
				'last', CASE WHEN has_sequence_privilege(c.oid, 'SELECT, USAGE') THEN pg_sequence_last_value(c.oid) END)
			FROM serial JOIN pg_class c ON c.oid = serial.oid JOIN pg_namespace n ON n.oid = c.relnamespace
			JOIN pg_sequence q ON q.seqrelid = c.oid JOIN pg_type t ON t.oid = q.seqtypid)
	) END)
FROM place`,
	StateTable, LeaseTable, guardName, CompactIndex, strings.Join(KineIndexes, "', '"), guardEvents)

// Qualified returns the quoted name of an object in the table's schema.
func (c *Catalog) Qualified(name string) string { return pgx.Identifier{c.Schema, name}.Sanitize() }

// attribute returns a column, or the zero attribute if it doesn't exist.
func (t *Table) attribute(name string) attribute {
	if i := slices.IndexFunc(t.Columns, func(c attribute) bool { return c.Name == name }); i >= 0 {
		return t.Columns[i]
	}
	return attribute{}
}

// Has reports whether the column exists.
func (t *Table) Has(column string) bool { return t.attribute(column).Name != "" }

// Check returns why the database can't be used, and what to do about it.
func (c *Catalog) Check() error {
	switch {
	case c.Schema == "":
		return fmt.Errorf("no schema in role %q's search_path exists, so kine's table can't be created", c.Role)
	case len(c.Strangers) > 0:
		role := pgx.Identifier{c.Role}.Sanitize()
		var owners, commands []string
		for _, o := range c.Strangers {
			owners = append(owners, fmt.Sprintf("%s belongs to role %q", o.Name, o.Owner))
			commands = append(commands, fmt.Sprintf("ALTER %s %s OWNER TO %s;", o.Kind, o.Name, role))
		}
		return fmt.Errorf("%s, and role %q must own it; run as a superuser: %s", strings.Join(owners, ", "), c.Role,
			strings.Join(commands, " "))
	case !c.MayCreate && len(c.Pending()) > 0:
		return fmt.Errorf("role %q has no CREATE privilege in schema %q; run as a superuser: "+
			"GRANT CREATE ON SCHEMA %s TO %s;",
			c.Role, c.Schema, pgx.Identifier{c.Schema}.Sanitize(), pgx.Identifier{c.Role}.Sanitize())
	case c.Table != nil:
		return c.checkTable()
	}
	return nil
}

// kineTypes lists the types that kine's columns have had.
var kineTypes = map[string][]string{
	"id": {"int4", "int8"}, "name": {"text", "varchar"}, "created": {"int4", "int8"}, "deleted": {"int4", "int8"},
	"create_revision": {"int4", "int8"}, "prev_revision": {"int4", "int8"}, "lease": {"int4", "int8"}, "value": {"bytea"},
	"old_value": {"bytea"},
}

func (c *Catalog) checkTable() error {
	t, name := c.Table, c.Qualified("kine")
	if t.Kind != "r" {
		return fmt.Errorf("%s is not an ordinary table", name)
	}
	if t.Persistence != "p" {
		return fmt.Errorf("%s is unlogged, so it is not replicated; run: ALTER TABLE %s SET LOGGED;", name, name)
	}
	wanted := map[string][]string{}
	for n, types := range kineTypes {
		if !t.Has(n) {
			return fmt.Errorf("%s has no column %s, so it is not kine's table", name, n)
		}
		wanted[n] = types
	}
	for _, a := range addedColumns {
		wanted[a.Name] = []string{a.Type}
	}
	for _, a := range t.Columns {
		if types, ok := wanted[a.Name]; ok && !slices.Contains(types, a.Type) {
			return fmt.Errorf("column %s of %s has the type %s, not %s", a.Name, name, a.Type, strings.Join(types, " or "))
		}
	}
	return nil
}

// Pending returns the statements that make the table ours; none if it is. They run in one
// transaction. Each tolerates that its work is already done, and only the one that creates kine's
// table relies on the catalog.
func (c *Catalog) Pending() []string {
	var todo []string
	name := c.Qualified("kine")
	t := c.Table
	if t == nil {
		todo = append(todo, fmt.Sprintf(createKine, name))
		t = &Table{Primary: true, Sequence: &Sequence{Type: "int8", Max: math.MaxInt64}, Toast: true}
	}
	todo = append(todo, c.repairs(t)...)
	for _, column := range addedColumns {
		if !t.Has(column.Name) {
			todo = append(todo, fmt.Sprintf("ALTER TABLE %s ADD COLUMN IF NOT EXISTS %s %s",
				name, column.Name, column.Type))
		}
	}
	if !c.State {
		todo = append(todo, fmt.Sprintf("CREATE TABLE IF NOT EXISTS %s (one boolean PRIMARY KEY DEFAULT true CHECK (one), "+
			"lease_clock_ms bigint NOT NULL DEFAULT 0, identity_upto bigint NOT NULL DEFAULT 0)",
			c.Qualified(StateTable)))
	}
	if !c.Lineage {
		todo = append(todo, fmt.Sprintf("ALTER TABLE %s ADD COLUMN IF NOT EXISTS lineage bigint NOT NULL DEFAULT 0",
			c.Qualified(StateTable)))
	}
	if !c.Access {
		todo = append(todo, fmt.Sprintf("ALTER TABLE %s ADD COLUMN IF NOT EXISTS access bytea", c.Qualified(StateTable)))
	}
	if !c.Digest {
		todo = append(todo, fmt.Sprintf("ALTER TABLE %s ADD COLUMN IF NOT EXISTS digest bytea, "+
			"ADD COLUMN IF NOT EXISTS digest_xid xid", c.Qualified(StateTable)))
	}
	if !c.Quota {
		todo = append(todo, fmt.Sprintf("ALTER TABLE %s ADD COLUMN IF NOT EXISTS baseline_bytes bigint NOT NULL DEFAULT -1, "+
			"ADD COLUMN IF NOT EXISTS uncompacted_minutes bigint NOT NULL DEFAULT 0, "+
			"ADD COLUMN IF NOT EXISTS uncompacted_revision bigint NOT NULL DEFAULT 0", c.Qualified(StateTable)))
	}
	if !c.Lease {
		todo = append(todo, fmt.Sprintf("CREATE TABLE IF NOT EXISTS %s (id bigint PRIMARY KEY, ttl bigint NOT NULL, "+
			"expires_ms bigint NOT NULL)", c.Qualified(LeaseTable)))
	}
	if !t.CompactIndex {
		todo = append(todo, "DROP INDEX IF EXISTS "+c.Qualified(CompactIndex), // it may be invalid
			fmt.Sprintf("CREATE INDEX %s ON %s (id) WHERE name = 'compact_rev_key'", CompactIndex, name))
	}
	if c.Guard == nil || *c.Guard != guardSource || !t.Guarded {
		todo = append(todo, guardStatements(c.Qualified(guardName), name)...)
	}
	if missing := missingStorage(t); len(missing) > 0 {
		todo = append(todo, fmt.Sprintf("ALTER TABLE %s SET (%s)", name, strings.Join(missing, ", ")))
	}
	for _, index := range t.Kine {
		todo = append(todo, "DROP INDEX IF EXISTS "+c.Qualified(index))
	}
	return todo
}

// repairs returns statements that fix what kine itself couldn't work with.
func (c *Catalog) repairs(t *Table) []string {
	var todo []string
	name := c.Qualified("kine")
	if !t.Primary {
		todo = append(todo, fmt.Sprintf("ALTER TABLE %s ADD PRIMARY KEY (id)", name))
	}
	if t.Identity == "a" {
		todo = append(todo, fmt.Sprintf("ALTER TABLE %s ALTER COLUMN id SET GENERATED BY DEFAULT", name))
	}
	if t.Sequence == nil {
		seq := c.Qualified("kine_id_seq")
		if !c.Sequenced {
			todo = append(todo, "CREATE SEQUENCE "+seq)
		}
		return append(todo, fmt.Sprintf("ALTER SEQUENCE %s OWNED BY %s.id", seq, name),
			fmt.Sprintf("ALTER TABLE %s ALTER COLUMN id SET DEFAULT nextval(%s)", name, Quote(seq)))
	}
	if t.attribute("id").Type == "int8" && t.Sequence.Max < math.MaxInt64 {
		todo = append(todo, fmt.Sprintf("ALTER SEQUENCE %s AS bigint NO MAXVALUE", t.Sequence.Qualified()))
	}
	return todo
}

// Qualified returns the sequence's quoted name, with its schema.
func (q *Sequence) Qualified() string { return pgx.Identifier{q.Schema, q.Name}.Sanitize() }

func missingStorage(t *Table) []string {
	var missing []string
	has := func(options []string, name string) bool {
		return slices.ContainsFunc(options, func(o string) bool { return strings.HasPrefix(o, name+"=") })
	}
	for _, o := range Storage {
		if !has(t.Options, o.Name) {
			missing = append(missing, o.Name+" = "+o.Value)
		}
		if t.Toast && onToast(o.Name) && !has(t.ToastOptions, o.Name) {
			missing = append(missing, "toast."+o.Name+" = "+o.Value)
		}
	}
	return missing
}

// Shape returns the table's shape. Call it when nothing is pending.
func (c *Catalog) Shape() Shape {
	sh := Shape{UTF8: c.Encoding == "UTF8", Sequence: c.Table.Sequence.Qualified(), MaxID: c.Table.Sequence.Max}
	if a := c.Table.attribute("name"); a.Type == "varchar" && a.Modifier > 4 {
		sh.MaxNameBytes = a.Modifier - 4
	}
	for _, name := range []string{"id", "create_revision", "prev_revision"} {
		if c.Table.attribute(name).Type == "int4" {
			sh.MaxID = min(sh.MaxID, math.MaxInt32)
		}
	}
	return sh
}

// Quote returns an SQL literal. standard_conforming_strings is on in all supported versions.
func Quote(s string) string { return "'" + strings.ReplaceAll(s, "'", "''") + "'" }
