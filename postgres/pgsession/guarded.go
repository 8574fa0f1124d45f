package pgsession

import (
	"fmt"
	"maps"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/netio/pgwire"
)

// GuardedSettings is pgwire.SessionSettings for a superuser in an application's database. It also
// overrides the settings with which the owner could make the session fail, or run its code.
func GuardedSettings(major int, more map[string]string) map[string]string {
	all := pgwire.SessionSettings(map[string]string{
		"search_path":                     "pg_catalog",
		"role":                            "none",
		"local_preload_libraries":         "",
		"exit_on_error":                   "off",
		"jit":                             "off",
		"max_parallel_workers_per_gather": "0",
	})
	if major >= 17 {
		all["transaction_timeout"] = "0"
	}
	maps.Copy(all, more)
	return all
}

// Major returns the major version of a session's server.
func Major(conn *pgconn.PgConn) (major int) {
	_, _ = fmt.Sscanf(conn.ParameterStatus("server_version"), "%d", &major) // every server sends it
	return major
}
