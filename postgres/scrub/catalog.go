package scrub

import (
	"context"
	"fmt"
	"path"
	"slices"

	"kineshim/internal/damage"
	"kineshim/postgres"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/tablefiles"
)

// relation is a logged table, index or sequence that has files.
type relation struct {
	tablefiles.Relation
	// OID is 0 for files that the catalogs don't list.
	OID uint32
	// Title is for operators, as in "index public.orders_pkey".
	Title string
	// Old is true if the relation's files were complete before the checkpoint.
	Old bool
}

// table is a relation that isn't an index, followed by its valid indexes.
type table []relation

// main returns the table itself, without its indexes.
func (t table) main() relation { return t[0] }

func (t table) indexes() []relation { return t[1:] }

// unlisted reports whether only the directory shows the table, and not the catalogs.
func (t table) unlisted() bool { return t.main().OID == 0 }

// relation returns the table or the index with the given first file, which must be one of them.
func (t table) relation(file string) relation {
	return t[slices.IndexFunc(t, func(rel relation) bool { return rel.File == file })]
}

func (t table) sameFiles(other table) bool {
	return slices.EqualFunc(t, other, func(a, b relation) bool { return a.Relation == b.Relation })
}

// catalogQuery takes server.OldestXID. It scans each catalog once, and opens no other relation, so it
// runs none of an application's code and waits for none of its tables. 2 and 403 are the heap and btree
// access methods. Rewriting a catalog whose relfilenode is 0 may leave its row unchanged.
const catalogQuery = `SELECT json_build_object('database', d.oid::text, 'classFile', pg_relation_filepath(1259),
	'old', age(d.xmin) > age('%[1]d'::xid),
	'schemas', (SELECT json_object_agg(oid, quote_ident(nspname)) FROM pg_namespace),
	'indexes', (SELECT json_object_agg(indexrelid, json_build_object('table', indrelid::int8,
			'partial', indpred IS NOT NULL, 'old', age(xmin) > age('%[1]d'::xid)))
		FROM pg_index WHERE indisvalid AND indisready AND indislive),
	'classes', (SELECT json_agg(c) FROM (SELECT oid::int8, quote_ident(relname) AS name, relkind AS kind,
			relnamespace::int8 AS schema, reltoastrelid::int8 AS toast, relfilenode::text AS number,
			CASE WHEN relfilenode = 0 OR reltablespace <> 0 THEN pg_relation_filepath(oid) END AS file,
			CASE WHEN relam = 2 THEN 'heap' WHEN relam = 403 THEN 'btree'
				WHEN relkind = 'S' OR relam < 16384 THEN 'headed' ELSE 'opaque' END AS layout,
			age(xmin) > age('%[1]d'::xid) AND (relfilenode <> 0 OR pg_relation_filenode(oid) = oid) AS old
		FROM pg_class WHERE relkind IN ('r', 't', 'm', 'i', 'S') AND relpersistence = 'p' ORDER BY 1) c))
	FROM pg_database d WHERE datname = current_database()`

// catalog is the result of catalogQuery.
type catalog struct {
	Database, ClassFile string
	Old                 bool
	Schemas             map[uint32]string
	Indexes             map[uint32]struct {
		Table        uint32
		Partial, Old bool
	}
	Classes []class
}

// class is a row of pg_class.
type class struct {
	relation
	Name, Kind, Number string
	Schema, Toast      uint32
}

// list returns the database's tables, catalogs first.
func (c *databaseCheck) list(ctx context.Context) ([]table, error) {
	// A session that stayed would keep the database from being dropped or restored.
	s := c.session(c.db, catalogSettings)
	defer s.close()

	var all catalog
	read := func() error { return s.query(ctx, fmt.Sprintf(catalogQuery, c.server.OldestXID), &all) }
	if err := c.yielding(ctx, read); err != nil {
		return nil, err
	}
	if all.Database != c.db.OID {
		return nil, fmt.Errorf("database %s was replaced", c.db.Name)
	}

	tables := all.tables()
	if !slices.ContainsFunc(tables, func(t table) bool { return t.main().OID == pgClass }) {
		return nil, damage.Mismatch("pg_class lacks its own row")
	}

	if c.db.Name == postgres.Database {
		c.keyFiles = all.filesOf(tables, "kine", "kineshim_lease")
	}
	return slices.DeleteFunc(tables, func(t table) bool { return isShared(t.main().File) && !c.db.hasShared() }), nil
}

// yielding runs a query, and has it start over if an application waits for it. The query locks none
// of the application's tables, but CREATE INDEX CONCURRENTLY waits for its snapshot.
func (c *databaseCheck) yielding(ctx context.Context, query func() error) error {
	if c.db.own() {
		return query()
	}

	yield := func() {
		// After a failure, the next call reconnects, and statement_timeout still limits the query.
		_ = c.control.attempt(ctx, pgsession.TerminateIfBlocking(applicationName), new(bool))
	}
	return pgsession.WatchLocks(yield, query)
}

// pgClass is the OID of pg_class.
const pgClass = 1259

// tables groups the relations into tables. It leaves out invalid indexes.
func (c catalog) tables() (tables []table) {
	indexes := map[uint32][]relation{} // by their table's OID
	owners := map[uint32]string{}      // the tables' titles, by their TOAST table's OID
	for _, class := range c.Classes {
		rel := c.relation(class)
		owners[class.Toast] = rel.Title
		if index, valid := c.Indexes[rel.OID]; valid {
			rel.Partial = index.Partial
			rel.Old = rel.Old && index.Old
			indexes[index.Table] = append(indexes[index.Table], rel)
		} else if class.Kind != "i" {
			tables = append(tables, table{rel})
		}
	}

	for n, t := range tables {
		if owner, ok := owners[t.main().OID]; ok {
			t[0].Title = "the TOAST table of " + owner
		}
		tables[n] = append(t, indexes[t.main().OID]...)
	}
	return tables
}

// filesOf returns the files of the named tables, with their TOAST tables and all indexes.
func (c catalog) filesOf(tables []table, names ...string) (files []string) {
	var oids []uint32
	for _, class := range c.Classes {
		if slices.Contains(names, class.Name) {
			oids = append(oids, class.OID, class.Toast)
		}
	}

	for _, t := range tables {
		for _, rel := range t {
			if slices.Contains(oids, t.main().OID) {
				files = append(files, rel.File)
			}
		}
	}
	return files
}

var kindNames = map[string]string{"r": "table", "t": "table", "m": "materialized view", "i": "index", "S": "sequence"}

func (c catalog) relation(class class) relation {
	rel := class.relation
	rel.Title = fmt.Sprintf("%s %s.%s", kindNames[class.Kind], c.Schemas[class.Schema], class.Name)
	rel.Old = rel.Old && c.Old
	if rel.File == "" {
		rel.File = path.Join(path.Dir(c.ClassFile), class.Number)
	}
	return rel
}
