package scrub

// relation is a table, index or sequence that has files.
type relation struct {
	OID uint32
	// Name is qualified and quoted.
	Name string
	// Path is its first file, and ToastPath that of its TOAST table, in the data directory.
	Path, ToastPath string
	// Heap: it has rows that can be read by ctid. OneRow: it must have exactly one.
	Heap, OneRow bool
	// System: it is a catalog or a TOAST table, to which no application can attach code.
	System bool
	// Settled: its files are older than the last checkpoint, which has written their pages.
	Settled bool
	// Described: the other catalogs have their rows about it.
	Described bool
	Indexes   []index
}

// index is a btree index that a query can read in ascending order.
type index struct {
	Name, Path string
	// Columns are quoted.
	Columns []string
	Unique  bool
	// Predicate is "" unless the index is partial.
	Predicate string
}

// relationsPerQuery keeps the statements short, and the memory flat.
const relationsPerQuery = 500

// relationsQuery lists the relations after an OID. Its other arguments are checkpoint.OldestXID, and
// whether the database is ours. It locks no application's table, so it omits their partial indexes.
// 2 and 403 are the fixed OIDs of the heap and btree access methods.
const relationsQuery = `SELECT coalesce(json_agg(r), '[]') FROM (SELECT c.oid::int8,
	(SELECT format('%%I.%%I', nspname, c.relname) FROM pg_namespace WHERE oid = c.relnamespace) AS name,
	pg_relation_filepath(c.oid) AS path, pg_relation_filepath(c.reltoastrelid) AS toastpath,
	c.relkind IN ('r', 't', 'm') AND c.relispopulated AND c.relam = 2 AS heap,
	c.relkind = 'S' OR %[3]t AND c.relkind = 'r' AND c.relname = 'probe'
		AND c.relnamespace = coalesce(to_regnamespace('kineshim')::oid, 0) AS onerow,
	c.relnamespace IN ('pg_catalog'::regnamespace, 'pg_toast'::regnamespace) AS system,
	c.relpersistence = 'p' AND (c.relfilenode <> 0 OR pg_relation_filenode(c.oid) = c.oid)
		AND age(c.xmin) > age('%[2]s'::xid)
		AND (SELECT age(xmin) > age('%[2]s'::xid) FROM pg_database WHERE datname = current_database()) AS settled,
	c.relnatts = (SELECT count(*) FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0)
		AND (c.reltype = 0 OR EXISTS (SELECT FROM pg_type WHERE oid = c.reltype OFFSET 0))
		AND EXISTS (SELECT FROM pg_namespace WHERE oid = c.relnamespace OFFSET 0)
		AND (c.relkind <> 'i' OR EXISTS (SELECT FROM pg_index WHERE indexrelid = c.oid OFFSET 0)) AS described,
	(SELECT json_agg(json_build_object('name', i.indexrelid::regclass::text, 'columns', k.names,
			'path', pg_relation_filepath(i.indexrelid), 'unique', i.indisunique,
			'predicate', CASE WHEN %[3]t THEN pg_get_expr(i.indpred, i.indrelid) END))
		FROM pg_index i, LATERAL (SELECT array_agg(quote_ident(a.attname) ORDER BY n) AS names
			FROM generate_series(0, i.indnkeyatts - 1) n,
				LATERAL (SELECT attname FROM pg_attribute WHERE attrelid = i.indrelid AND attnum = i.indkey[n]
					AND attcollation = i.indcollation[n] OFFSET 0) a
			WHERE i.indoption[n] = 0 AND EXISTS (SELECT FROM pg_opclass WHERE oid = i.indclass[n] AND opcdefault
				AND opcmethod = 403 AND opcnamespace = 'pg_catalog'::regnamespace OFFSET 0)) k
		WHERE i.indrelid = c.oid AND i.indisvalid AND i.indislive AND NOT i.indcheckxmin
			AND (i.indpred IS NULL OR %[3]t) AND cardinality(k.names) = i.indnkeyatts) AS indexes
	FROM pg_class c WHERE c.oid > '%[1]d' AND c.relkind IN ('r', 't', 'm', 'i', 'S')
		AND (c.relpersistence = 'p' OR c.relpersistence = 'u' AND NOT pg_is_in_recovery())
	ORDER BY c.oid LIMIT %[4]d) r`

// noOrphans is false if pg_class has lost rows.
const noOrphans = `NOT EXISTS (SELECT FROM pg_attribute a WHERE attnum = 1
	AND NOT EXISTS (SELECT FROM pg_class WHERE oid = a.attrelid OFFSET 0))`
