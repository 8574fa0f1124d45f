package appdump

import (
	"errors"
	"fmt"
	"testing"

	"kineshim/postgres/admin"
	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/pgsession"
)

func TestExtensions_Guard(t *testing.T) {
	ctx := Context(t)
	n, _ := primaryWithAtlas(t, ctx)
	ensure := func(extensions ...string) error { return n.EnsureApplication(ctx, shopWith(extensions...), password) }
	Check(t, "create", ensure())
	session := login(t, ctx, n, shop, `CREATE EXTENSION cube`)
	run := func(format string, args ...any) {
		t.Helper()
		Check(t, format, pgsession.Execute(ctx, session, fmt.Sprintf(format, args...)))
	}

	t.Log("members that a built-in role owns")
	for object, definition := range map[string]string{
		"FUNCTION upper(varchar)":        "FUNCTION upper(varchar) RETURNS text RETURN 'mine'",
		"OPERATOR === (int, int)":        "OPERATOR === (LEFTARG = int, RIGHTARG = int, FUNCTION = int4eq)",
		"DOMAIN mine":                    "DOMAIN mine int",
		"TYPE mine":                      "TYPE mine AS (n int)",
		"VIEW mine":                      "VIEW mine AS SELECT 1",
		"TEXT SEARCH CONFIGURATION mine": "TEXT SEARCH CONFIGURATION mine (COPY = simple)",
	} {
		run(`CREATE %s; ALTER EXTENSION cube ADD %s; ALTER %[2]s OWNER TO pg_database_owner`, definition, object)
		expectError(t, ensure("atlas"), "ALTER EXTENSION ... DROP")
		run(`ALTER EXTENSION cube DROP %s; DROP %[1]s; DROP EXTENSION IF EXISTS atlas`, object)
	}

	t.Log("a schema whose name stands for another one")
	run(`CREATE SCHEMA types; DROP EXTENSION cube; CREATE EXTENSION cube SCHEMA types;
		ALTER SCHEMA types RENAME TO "$user"`)
	expectError(t, ensure("atlas"), "ALTER SCHEMA")
	run(`ALTER SCHEMA "$user" RENAME TO "My, Types"; DROP EXTENSION IF EXISTS atlas`)

	t.Log("a lock timeout is no rejection")
	run(`BEGIN; ALTER SCHEMA "My, Types" RENAME TO other`)
	err := ensure("atlas")
	if pgsession.SQLState(err) != "55P03" || errors.Is(err, admin.RejectedExtension{Database: "shop", Entry: "atlas"}) {
		t.Errorf("EnsureApplication() = %v; want a lock timeout that isn't a RejectedExtension", err)
	}
	run(`ROLLBACK`)

	t.Log("a script that changes its search path")
	run(`CREATE SCHEMA own; CREATE FUNCTION own.upper(varchar) RETURNS text RETURN 'mine';
		CREATE FUNCTION public.upper(varchar) RETURNS text RETURN 'mine';
		CREATE FUNCTION public.quote_ident(name) RETURNS text RETURN 'no_such_role';
		ALTER DATABASE shop SET search_path = own, public`)
	Check(t, "create", ensure("compass"))
	got := Value(t, ctx, login(t, ctx, n, shop, ``), `SELECT concat_ws('|', (TABLE compass.initial),
		(TABLE compass.stored), current_setting('search_path'))`)
	if want := "ONE|TWO|own, public"; got != want {
		t.Errorf("views and search path = %q, want %q", got, want)
	}
}
