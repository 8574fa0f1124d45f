package admin

import (
	"context"

	"kineshim/postgres/pgsession"
)

// extensionUpdatesQuery asks for an update path, because versions have no order: this machine's
// package may be the older one. CASE avoids that search for extensions that are current.
const extensionUpdatesQuery = `SELECT to_json(ARRAY(
	SELECT extname || '@' || default_version FROM pg_extension e JOIN pg_available_extensions() ON name = extname
	WHERE CASE WHEN extversion <> default_version THEN EXISTS (SELECT FROM pg_extension_update_paths(extname)
		WHERE source = extversion AND target = default_version AND path IS NOT NULL) END
	ORDER BY e.oid))`

// ExtensionUpdates returns NAME@VERSION for each extension in a database that this machine's packages
// can update, in the order of their creation. It works on a primary or a standby.
func (ad *Admin) ExtensionUpdates(ctx context.Context, database string) (entries []string, _ error) {
	conn, err := ad.process.ConnectToInspect(ctx, database)
	if err != nil {
		return nil, err
	}
	defer pgsession.CloseSession(conn)

	_, err = pgsession.QueryJSON(ctx, conn, extensionUpdatesQuery, &entries)
	return entries, err
}
