package admin

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/postgres/pgsession"
)

// extensionOwners lists the owners of extensions and of their members. pg_shdepend omits the
// bootstrap superuser.
const extensionOwners = `SELECT coalesce(json_agg(owned), '[]') FROM (
	SELECT o.type, o.identity, s.refobjid::regrole::text AS owner
	FROM pg_shdepend s, pg_identify_object(s.classid, s.objid, 0) o
	WHERE s.deptype = 'o' AND s.dbid = (SELECT oid FROM pg_database WHERE datname = current_database())
		AND (s.classid = 'pg_extension'::regclass
			OR (s.classid, s.objid) IN (SELECT classid, objid FROM pg_depend WHERE deptype = 'e'))) owned`

// setExtensionOwners skips members that this version of an extension no longer has. Sequences come
// last, because one that belongs to a table can only change its owner with that table.
const setExtensionOwners = `CREATE PROCEDURE pg_temp.set_extension_owners(owners json) LANGUAGE plpgsql AS $$
DECLARE
	owned record;
BEGIN
	FOR owned IN SELECT extname, owner FROM json_to_recordset(owners) w(type text, identity text, owner text)
		JOIN pg_extension ON type = 'extension' AND identity = quote_ident(extname) LOOP
		CALL pg_temp.give_extension(owned.extname, owned.owner::regrole);
	END LOOP;

	FOR owned IN SELECT type, identity, owner FROM pg_depend d CROSS JOIN pg_identify_object(d.classid, d.objid, 0) o
		JOIN json_to_recordset(owners) w(type text, identity text, owner text) USING (type, identity)
		WHERE d.deptype = 'e' ORDER BY type = 'sequence' LOOP
		EXECUTE format('ALTER %s %s OWNER TO %s', owned.type, owned.identity, owned.owner::regrole);
	END LOOP;
END $$`

// CopyExtensionOwners gives the extensions in a database's copy, and their members, the owners that
// they have in the original. A dump records neither. Both sessions are the superuser's.
func CopyExtensionOwners(ctx context.Context, original, copied *pgconn.PgConn) error {
	var owners json.RawMessage
	if _, err := pgsession.QueryJSON(ctx, original, extensionOwners, &owners); err != nil {
		return fmt.Errorf("read the extensions' owners: %w", err)
	}

	if err := pgsession.Execute(ctx, copied, extensionProcedures+setExtensionOwners); err != nil {
		return fmt.Errorf("prepare the extensions: %w", err)
	}
	result := copied.ExecParams(ctx, `CALL pg_temp.set_extension_owners($1)`, [][]byte{owners}, nil, nil, nil).Read()
	if result.Err != nil {
		return fmt.Errorf("set the extensions' owners: %w", result.Err)
	}
	return nil
}
