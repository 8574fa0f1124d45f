package kinetable

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5"
)

// Settings in PostgreSQL's configuration, of a role or of a database are meant for applications.
// They must not change what the table contains, nor hide that a commit didn't wait for its standby.
func TestSessions_OverrideConfiguredSettings(t *testing.T) {
	pg, database := testDatabase(t)
	admin := pg.Admin(t, database)
	for name, value := range map[string]string{
		"client_min_messages": "'error'", "default_transaction_isolation": "'serializable'", "bytea_output": "'escape'",
		"standard_conforming_strings": "off", "array_nulls": "off", "transform_null_equals": "on", "default_tablespace": "''",
		"datestyle": "'German'", "client_encoding": "'LATIN1'", "quote_all_identifiers": "on",
		"default_transaction_read_only": "on",
	} {
		run(t, admin, "ALTER DATABASE "+database+" SET "+name+" = "+value)
	}
	s := openStore(t, pg, database)
	load(t, s)
	write(t, s, Batch{Rows: []Row{{ID: 2, Revision: 2, Key: `it's a \ key`, Created: true, Version: 1}},
		Access: []byte("users")})
	access, err := StoredAccess(t.Context(), pg.DSN(database))
	if err != nil || string(access) != "users" {
		t.Errorf("access control is read as %q, %v", access, err)
	}
	err = s.helpers.With(t.Context(), func(_ context.Context, conn *pgx.Conn) error {
		for name, want := range map[string]string{"client_min_messages": "warning",
			"default_transaction_isolation": "read committed"} {
			equal(t, name, one[string](t, conn, "SHOW "+name), want)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}
