package reindex

import (
	"path"
	"slices"

	"kineshim/internal/damage"
	"kineshim/postgres/scrub"
)

type database struct{ OID, Name string }

// among returns the distinct files of the places in a database; "" stands for its catalogs. The
// shared catalogs count as part of postgres.
func (db database) among(places []damage.Place) (files []string) {
	for _, p := range places {
		dir := path.Base(path.Dir(p.File))
		here := dir == db.OID || dir == "global" && db.Name == "postgres" || p == damage.Place{Database: db.Name}
		if here && !slices.Contains(files, p.File) {
			files = append(files, p.File)
		}
	}
	return files
}

// index is one of a logged table.
type index struct {
	OID uint32
	// Name is qualified and quoted.
	Name string
	// Table is the OID of its table, or of the one to which its TOAST table belongs.
	Table uint32
	// File is its own, HeapFile that of the rows to which it points, and TableFile that of Table.
	File, HeapFile, TableFile string
	Valid, Catalog, Exclusion bool
	// Leftover: it is invalid, and has the name that REINDEX CONCURRENTLY gives to its copies.
	Leftover bool
}

// indexesQuery calls pg_relation_filepath only where it must, because each call scans pg_class.
const indexesQuery = `WITH class AS MATERIALIZED (SELECT oid, relname, relnamespace, reltoastrelid,
		CASE WHEN relfilenode = 0 OR reltablespace <> 0 THEN pg_relation_filepath(oid)
			ELSE rtrim(pg_relation_filepath(1259), '0123456789') || relfilenode END AS file
		FROM pg_class WHERE relkind IN ('r', 't', 'm', 'i') AND relpersistence = 'p'
			AND (NOT relisshared OR current_database() = 'postgres'))
	SELECT json_agg(i ORDER BY oid) FROM (SELECT c.oid::int8, format('%I.%I', n.nspname, c.relname) AS name,
		coalesce(owner.oid, heap.oid)::int8 AS table, c.file, heap.file AS heapfile,
		coalesce(owner.file, heap.file) AS tablefile, indisvalid AS valid, heap.oid < 16384 AS catalog,
		indisexclusion AS exclusion, NOT indisvalid AND c.relname ~ '_cc(new|old)[0-9]*$' AS leftover
		FROM pg_index JOIN class c ON c.oid = indexrelid JOIN class heap ON heap.oid = indrelid
			JOIN pg_namespace n ON n.oid = c.relnamespace LEFT JOIN class owner ON owner.reltoastrelid = heap.oid) i`

// affectedTables adds the tables that some damaged files belong to. If there are as many files as a
// scrub reports, any other table may have been damaged too.
func affectedTables(tables map[uint32]bool, all []index, files []string) {
	for _, i := range all {
		named := slices.ContainsFunc(files, func(file string) bool {
			return file == i.File || file == i.HeapFile || file == i.TableFile || file == "" && i.Catalog
		})
		if named || len(files) >= scrub.MaxPlaces {
			tables[i.Table] = true
		}
	}
}
