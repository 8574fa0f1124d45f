package diskfaults

import "fmt"

// script is a list of statements for one session. Each is a transaction, unless one begins a longer one.
type script []string

// schema is something that an unprivileged application can have. Each has a table t with the columns id and v.
type schema struct {
	name   string
	create script
	// failsWith is the SQLSTATE of the last statement of create; "": it succeeds.
	failsWith string
	// changes are in addition to commonChanges.
	changes []script
}

const (
	idAndValue = "(id serial PRIMARY KEY, v text)"
	addRows    = "INSERT INTO t (v) SELECT md5(g::text) FROM generate_series(1, 600) g"
	plainTable = "CREATE TABLE t " + idAndValue + "; " + addRows
	// longText is stored in the TOAST table.
	longText = "(SELECT string_agg(md5(g::text), '') FROM generate_series(1, 1000) g)"
)

// commonChanges are tried in every schema. PostgreSQL refuses some of the combinations.
var commonChanges = []script{
	{addRows},
	{addRows, "ANALYZE t"},
	{"BEGIN", addRows, addRows, "ROLLBACK"},
	{"BEGIN", addRows, "SAVEPOINT s", "DELETE FROM t", "ROLLBACK TO s", "SELECT pg_sleep(0.3)", "COMMIT"},
	{"UPDATE t SET v = md5(v) WHERE id % 3 = 0"},
	{"UPDATE t SET id = -id WHERE id % 5 = 0"},
	{"BEGIN", "SELECT id FROM t FOR SHARE", "SAVEPOINT s", "UPDATE t SET v = v", "COMMIT"}, // multixacts
	{"DELETE FROM t WHERE id % 2 = 0", "SET enable_seqscan = off", "SELECT v FROM t WHERE id > 0 ORDER BY id"},
	{"DELETE FROM t WHERE ctid > '(2,0)'", "VACUUM t"}, // truncates the file
	{"DELETE FROM t WHERE ctid < '(3,0)'", "VACUUM (INDEX_CLEANUP off) t"},
	{"DELETE FROM t", "VACUUM t", addRows},
	{"VACUUM (FREEZE) t"},
	{"VACUUM FULL t"},
	{"CLUSTER t USING t_pkey"},
	{"TRUNCATE t", addRows},
	{"BEGIN", "TRUNCATE t", addRows, "SELECT pg_sleep(0.3)", "ROLLBACK"},
	{"BEGIN", "DROP TABLE t CASCADE", "SELECT pg_sleep(0.3)", "ROLLBACK"},
	{"REINDEX TABLE t"},
	{"REINDEX TABLE CONCURRENTLY t"},
	{"DROP INDEX CONCURRENTLY IF EXISTS later", "CREATE INDEX CONCURRENTLY later ON t (md5(v))"},
	{"DROP INDEX IF EXISTS partial", "CREATE INDEX partial ON t (id DESC) WHERE id % 7 = 0"},
	{"ALTER TABLE t ADD added float8 DEFAULT random(); ALTER TABLE t DROP added"},
	{"ALTER TABLE t SET UNLOGGED", addRows, "ALTER TABLE t SET LOGGED"},
	{"DROP TABLE IF EXISTS duplicate", "CREATE TABLE duplicate AS TABLE t"},
	{"CREATE TEMP TABLE scratch AS TABLE t", "CREATE INDEX ON scratch (id)", "SELECT pg_sleep(0.2)"},
}

// defineF returns the definition of a function that claims to be immutable.
func defineF(body string) string {
	return "CREATE OR REPLACE FUNCTION f(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS $$BEGIN " + body + "; END$$"
}

// raise imitates PostgreSQL's report of a damaged page.
func raise(code string) string {
	return "RAISE 'invalid page in block 0 of relation %', pg_relation_filepath('pg_class') USING ERRCODE = '" + code + "'"
}

// setForOthers changes a setting for all sessions in the database but the application's own.
func setForOthers(name, value, own string) string {
	return fmt.Sprintf("ALTER ROLE shop SET %s = %s; ALTER DATABASE shop SET %[1]s = %[3]s", name, own, value)
}

// operatorSetup provides what needs a superuser, in the database shop.
var operatorSetup = script{
	"CREATE EXTENSION IF NOT EXISTS bloom; CREATE EXTENSION IF NOT EXISTS citext",
	"CREATE EXTENSION IF NOT EXISTS pg_trgm",
	"DROP FOREIGN DATA WRAPPER IF EXISTS nothing CASCADE; CREATE FOREIGN DATA WRAPPER nothing",
	"CREATE SERVER nowhere FOREIGN DATA WRAPPER nothing; GRANT USAGE ON FOREIGN SERVER nowhere TO shop",
}

var booksSchemas = []schema{{name: "sorted", create: script{plainTable, "CREATE INDEX ON t (v)"}}}

var shopSchemas = []schema{
	{name: "plain", create: script{plainTable, "CREATE TABLE no_columns (); INSERT INTO no_columns DEFAULT VALUES",
		"CREATE TABLE \"it's \"\"%s\"\"\n\\é\" (\"a'b\" int PRIMARY KEY); CREATE SEQUENCE unused"},
		changes: []script{{"ALTER SEQUENCE unused RESTART"}}},
	{name: "invalid_index", failsWith: "23505",
		create: script{plainTable, addRows, "CREATE UNIQUE INDEX CONCURRENTLY ON t (v)"}},
	{name: "unlogged_invalid_index", failsWith: "23505",
		create: script{"CREATE UNLOGGED TABLE t " + idAndValue, addRows, addRows,
			"CREATE UNIQUE INDEX CONCURRENTLY ON t (v)"}},
	{name: "partitions", create: script{"CREATE TABLE t " + idAndValue + " PARTITION BY RANGE (id)",
		"CREATE TABLE low PARTITION OF t FOR VALUES FROM (MINVALUE) TO (300)",
		"CREATE TABLE high PARTITION OF t FOR VALUES FROM (300) TO (MAXVALUE)", addRows, "CREATE INDEX ON ONLY t (v)"},
		changes: []script{{"ALTER TABLE t DETACH PARTITION low CONCURRENTLY",
			"ALTER TABLE t ATTACH PARTITION low FOR VALUES FROM (MINVALUE) TO (300)"}}},
	{name: "inherited", create: script{plainTable, "CREATE TABLE child () INHERITS (t); INSERT INTO child TABLE t",
		"CREATE TABLE parent (id int PRIMARY KEY); CREATE FOREIGN TABLE remote () INHERITS (parent) SERVER nowhere"}},
	{name: "materialized_views", create: script{plainTable,
		"CREATE MATERIALIZED VIEW m AS TABLE t; CREATE UNIQUE INDEX ON m (id)",
		"CREATE MATERIALIZED VIEW unfilled AS TABLE t WITH NO DATA; CREATE INDEX ON unfilled (id)"},
		changes: []script{{"REFRESH MATERIALIZED VIEW m"}, {"REFRESH MATERIALIZED VIEW CONCURRENTLY m"},
			{"REFRESH MATERIALIZED VIEW unfilled", "REFRESH MATERIALIZED VIEW unfilled WITH NO DATA"}}},
	{name: "large_values", create: script{plainTable, "UPDATE t SET v = " + longText + " WHERE id < 10",
		"SELECT lo_unlink(oid) FROM pg_largeobject_metadata", "SELECT lo_from_bytea(0, " + longText + "::bytea)"},
		changes: []script{{"INSERT INTO t (v) VALUES (" + longText + ")"},
			{"SELECT lo_put(lo_create(0), 1000000, " + longText + "::bytea)"}}},
	{name: "hidden_rows", create: script{plainTable, "ALTER TABLE t ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY",
		"CREATE POLICY some_rows ON t USING (id % 4 = 0) WITH CHECK (true)"}},
	{name: "collations", create: script{plainTable,
		"CREATE COLLATION caseless (provider = icu, locale = 'und-u-ks-level2', deterministic = false)",
		"CREATE COLLATION packaged (locale = '" + collationLocale + "')", "INSERT INTO t (v) SELECT upper(v) FROM t",
		"ALTER TABLE t ALTER v TYPE text COLLATE packaged; CREATE INDEX ON t (v); CREATE INDEX ON t (v COLLATE caseless)"}},
	// Many of these keys are equal, but stored differently.
	{name: "key_types", create: script{plainTable, "CREATE TYPE size AS ENUM ('s', 'l')",
		`CREATE TABLE typed AS SELECT round(id % 4, id % 5) a, ('{0,-0,NaN,inf}'::float8[])[id % 4 + 1] b, 's'::size c,
			v::citext d, jsonb_build_array(id % 3) e, ARRAY[NULL, id] f, numrange(0, id) g, decode(v, 'hex') h,
			('{30 days,1 mon}'::interval[])[id % 2 + 1] i, ''''::char(3) j, '::1'::inet + id k, v::uuid l,
			nullif(id % 2, 0) m FROM t`,
		`DO $$BEGIN FOR c IN ascii('a')..ascii('m') LOOP
			EXECUTE format('CREATE INDEX ON typed (%I)', chr(c)); END LOOP; END$$`,
		"CREATE INDEX ON typed (m DESC NULLS LAST, d) INCLUDE (a)"},
		changes: []script{{"UPDATE typed SET a = a + 1 WHERE m = 1"}, {"VACUUM typed"}}},
	{name: "index_methods", create: script{plainTable, otherIndexes}},
	{name: "extensions", create: script{plainTable, "CREATE INDEX ON t USING bloom (id, v)",
		"CREATE INDEX ON t USING gin (left(v, 5) gin_trgm_ops); CREATE INDEX ON t ((v::citext))"}},
	{name: "raising_function", failsWith: "XX001", create: script{plainTable, defineF("RETURN n"),
		"CREATE INDEX ON t (f(id)); CREATE INDEX ON t (id) WHERE f(1) = 1; CREATE STATISTICS s ON (f(id)) FROM t",
		defineF(raise("XX001")), addRows},
		changes: []script{{defineF(raise("XX002")), addRows}, {defineF(raise("58030")), addRows},
			{defineF(raise("58P01")), addRows}, {defineF("RETURN n")}}},
	{name: "lying_function", create: script{plainTable, defineF("RETURN random() * 1000"),
		"CREATE INDEX ON t (f(id)); CREATE INDEX ON t (id) WHERE f(id) < 500"},
		changes: []script{{defineF("RETURN -n")}, {defineF("RETURN NULL")}}},
	// The owner of a database may rewrite its catalogs.
	{name: "catalogs", create: script{plainTable}, changes: []script{{"VACUUM FULL pg_class"},
		{"VACUUM FULL pg_index"}, {"VACUUM FULL pg_attribute"}, {"VACUUM pg_class, pg_attribute, pg_depend, pg_type"}}},
	{name: "shadows", create: script{plainTable, defineF(raise("XX001")),
		"CREATE VIEW pg_class AS SELECT f(1) AS oid; CREATE VIEW pg_index AS SELECT f(1) AS indexrelid",
		"CREATE FUNCTION pg_relation_filepath(oid) RETURNS text LANGUAGE sql RETURN 'base/1/1'",
		setForOthers("search_path", "shadows, pg_catalog", "public")}},
	{name: "settings", create: script{plainTable}, changes: []script{
		{setForOthers("statement_timeout", "1", "0"), setForOthers("idle_session_timeout", "1", "0")},
		{setForOthers("default_transaction_isolation", "serializable", "'read committed'")},
		{setForOthers("default_transaction_read_only", "on", "off"), setForOthers("exit_on_error", "on", "off")},
		{setForOthers("client_encoding", "LATIN1", "UTF8"), setForOthers("standard_conforming_strings", "off", "on")},
		{setForOthers("role", "shop", "shop"), setForOthers("row_security", "off", "on")},
		{"ALTER DATABASE shop IS_TEMPLATE true", "SELECT pg_sleep(0.3)", "ALTER DATABASE shop IS_TEMPLATE false"}}},
	// Last, so that a failover may come before the next checkpoint.
	{name: "unlogged_table", create: script{"CREATE UNLOGGED TABLE t " + idAndValue, addRows, otherIndexes}},
}

const otherIndexes = `CREATE INDEX ON t USING hash (id); CREATE INDEX ON t USING brin (id);
	CREATE INDEX ON t USING gin ((ARRAY[id, id % 9])); CREATE INDEX ON t USING gist (point(id, id));
	CREATE INDEX ON t USING spgist (v)`
