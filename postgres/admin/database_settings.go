package admin

// DatabaseSettings is an SQL expression for what ALTER DATABASE and ALTER ROLE have set for the
// current database, for its owner, and for its owner in it. Backups store this JSON.
const DatabaseSettings = `(SELECT coalesce(json_agg(json_build_object(
		'database', setdatabase <> 0, 'role', setrole <> 0, 'config', setconfig) ORDER BY setdatabase, setrole), '[]')
	FROM pg_db_role_setting s, pg_database d
	WHERE d.datname = current_database() AND setdatabase IN (0, d.oid) AND setrole IN (0, d.datdba)
		AND (setdatabase <> 0 OR setrole <> 0))`

// mergeSettings takes the names of a database and a role, and that JSON. It writes the catalog itself,
// because ALTER would quote lists such as search_path again, and refuses values that name what is in
// another database.
const mergeSettings = `WITH wanted AS (
		SELECT CASE WHEN w.database THEN (SELECT oid FROM pg_database WHERE datname = $1) ELSE 0::oid END AS setdatabase,
			CASE WHEN w.role THEN (SELECT oid FROM pg_roles WHERE rolname = $2) ELSE 0::oid END AS setrole, w.config
		FROM json_to_recordset($3::json) AS w(database bool, role bool, config text[]) WHERE w.database OR w.role),
	old AS (DELETE FROM pg_db_role_setting s USING wanted w
		WHERE (s.setdatabase, s.setrole) = (w.setdatabase, w.setrole) RETURNING s.*)
	INSERT INTO pg_db_role_setting SELECT setdatabase, setrole, config || ARRAY(
		SELECT kept FROM old o, unnest(o.setconfig) kept
		WHERE (o.setdatabase, o.setrole) = (w.setdatabase, w.setrole)
			AND split_part(kept, '=', 1) NOT IN (SELECT split_part(c, '=', 1) FROM unnest(w.config) c))
	FROM wanted w`
