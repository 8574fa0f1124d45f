-- Takes the name of the default collation's stand-in, and a query for the database's own version.
-- sorter is the OID by which indexes refer to a collation. That of the default one is 100.
WITH versions (oid, sorter, recorded, here) AS MATERIALIZED (
	SELECT oid, CASE WHEN (collname, collnamespace) = ('%s', 'pg_catalog'::regnamespace) THEN 100 ELSE oid END,
			collversion, pg_collation_actual_version(oid)
		FROM pg_collation WHERE collversion IS NOT NULL
	UNION ALL %s
), mismatches AS MATERIALIZED (
	SELECT * FROM versions WHERE recorded IS NOT NULL AND recorded IS DISTINCT FROM here
), indexes AS MATERIALIZED (
	-- Unlogged ones are emptied whenever the primary changes.
	SELECT indexrelid, indcollation::oid[] AS of_columns, concat(indexprs, indpred) AS expressions,
			ARRAY(SELECT opcintype::regtype::text FROM pg_opclass WHERE oid = ANY (indclass::oid[])) AS types,
			relam = 403 AS is_btree
		FROM pg_index JOIN pg_class ON oid = indexrelid
		WHERE EXISTS (SELECT FROM mismatches) AND oid >= 16384 AND relkind = 'i' AND relpersistence = 'p' AND indisvalid
), uses (index, sorter) AS MATERIALIZED (
	SELECT indexrelid, unnest(of_columns) FROM indexes
	-- An expression or a predicate may compare text that isn't part of the key.
	UNION SELECT indexrelid, (regexp_matches(expressions, 'collid (\d+)', 'g'))[1]::oid FROM indexes
	-- These types compare text that they contain, and their indexes name no collation.
	UNION SELECT indexrelid, 100 FROM indexes WHERE is_btree AND types && '{jsonb}'
	UNION SELECT indexrelid, attcollation FROM indexes, (SELECT DISTINCT attcollation FROM pg_attribute) attributes
		WHERE types && '{record}'
	UNION SELECT indexrelid, rngcollation FROM indexes, pg_range WHERE types && '{anyrange,anymultirange}'
)
SELECT coalesce(json_agg(json_build_object('oid', oid::int8, 'recorded', recorded, 'here', here, 'indexes', dependent)
		ORDER BY oid), '[]')
	FROM mismatches LEFT JOIN (
		SELECT sorter, array_agg(index::int8 ORDER BY index) AS dependent FROM uses GROUP BY sorter) used USING (sorter)
