package scrub

// ownTable is a relation in one of our own databases, as SQL needs it.
type ownTable struct {
	Toast uint32
	// Name is qualified and quoted.
	Name string
	// Heap is true if the relation has rows that can be read by ctid.
	Heap bool
	// OneRow is true if the relation must have exactly one row.
	OneRow  bool
	Indexes []index
}

// index is a btree index in which a query can look up a row.
type index struct {
	// Columns are quoted.
	Columns []string
	Unique  bool
	// Predicate is "" unless the index is partial.
	Predicate string
}

// ownTablesQuery returns the ownTables by OID.
const ownTablesQuery = `SELECT json_object_agg(oid, r) FROM (SELECT c.oid::int8, c.reltoastrelid::int8 AS toast,
	(SELECT format('%I.%I', nspname, c.relname) FROM pg_namespace WHERE oid = c.relnamespace) AS name,
	c.relispopulated AND c.relam = 2 AS heap,
	c.relkind = 'S' OR c.relkind = 'r' AND c.relname = 'probe'
		AND c.relnamespace = coalesce(to_regnamespace('kineshim')::oid, 0) AS onerow,
	(SELECT json_agg(json_build_object('columns', k.names, 'unique', i.indisunique,
			'predicate', pg_get_expr(i.indpred, i.indrelid)))
		FROM pg_index i, LATERAL (SELECT array_agg(quote_ident(a.attname) ORDER BY n) AS names
			FROM generate_series(0, i.indnkeyatts - 1) n,
				LATERAL (SELECT attname FROM pg_attribute WHERE attrelid = i.indrelid AND attnum = i.indkey[n]
					AND attcollation = i.indcollation[n] OFFSET 0) a
			WHERE EXISTS (SELECT FROM pg_opclass WHERE oid = i.indclass[n] AND opcdefault
				AND opcmethod = 403 AND opcnamespace = 'pg_catalog'::regnamespace OFFSET 0)) k
		WHERE i.indrelid = c.oid AND i.indisvalid AND i.indislive AND NOT i.indcheckxmin
			AND cardinality(k.names) = i.indnkeyatts) AS indexes
	FROM pg_class c WHERE c.relkind IN ('r', 't', 'm', 'S') AND c.relpersistence = 'p') r`

// catalogsAgree is false if pg_class, or a catalog that describes its relations, has lost rows.
const catalogsAgree = `NOT EXISTS (SELECT FROM pg_attribute a WHERE attnum = 1
		AND NOT EXISTS (SELECT FROM pg_class WHERE oid = a.attrelid OFFSET 0))
	AND (SELECT bool_and(c.relnatts = (SELECT count(*) FILTER (WHERE attnum > 0) FROM pg_attribute WHERE attrelid = c.oid)
		AND (c.reltype = 0 OR EXISTS (SELECT FROM pg_type WHERE oid = c.reltype OFFSET 0))
		AND EXISTS (SELECT FROM pg_namespace WHERE oid = c.relnamespace OFFSET 0)
		AND (c.relkind <> 'i' OR EXISTS (SELECT FROM pg_index WHERE indexrelid = c.oid OFFSET 0)))
		FROM pg_class c WHERE c.relkind IN ('r', 't', 'm', 'i', 'S'))`
