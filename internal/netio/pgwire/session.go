package pgwire

import "maps"

// sessionSettings make kineshim's sessions behave the same whatever the settings of PostgreSQL, the
// role and the database, because settings in the startup message override those. Every role may set
// them, in PostgreSQL 14 to 18.
var sessionSettings = map[string]string{
	// PostgreSQL warns about a commit that didn't wait for the standby.
	"client_min_messages": "warning",
	"synchronous_commit":  "on",

	// On a standby, PostgreSQL refuses a serializable transaction.
	"default_transaction_isolation":  "read committed",
	"default_transaction_read_only":  "off",
	"default_transaction_deferrable": "off",

	"statement_timeout":                   "0",
	"lock_timeout":                        "0",
	"idle_session_timeout":                "0",
	"idle_in_transaction_session_timeout": "0",
	"client_connection_check_interval":    "0",

	// How statements are read.
	"client_encoding":             "UTF8",
	"standard_conforming_strings": "on",
	"array_nulls":                 "on",
	"transform_null_equals":       "off",

	// How values are written.
	"bytea_output":          "hex",
	"datestyle":             "ISO,MDY",
	"intervalstyle":         "postgres",
	"timezone":              "UTC",
	"extra_float_digits":    "1",
	"quote_all_identifiers": "off",

	// With a small value, a query may need a temporary file, which temp_file_limit can forbid.
	"work_mem": "4MB",

	// It is on while the catalogs are repaired, and a session would keep that value.
	"ignore_system_indexes": "off",

	// Where new tables go.
	"default_table_access_method": "heap",
	"default_tablespace":          "",
}

// SessionSettings returns the settings for the startup message of one of kineshim's sessions.
// Settings in more are added, or override the defaults.
func SessionSettings(more map[string]string) map[string]string {
	all := maps.Clone(sessionSettings)
	maps.Copy(all, more)
	return all
}
