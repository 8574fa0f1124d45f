package appdump

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"kineshim/postgres"
	. "kineshim/postgres/pgfixture"
	pb "kineshim/proto"
)

// privilegedSchema needs REFERENCES, SELECT, EXECUTE and USAGE while it is loaded. Its names contain
// parts of statements and of a dump's comments.
const privilegedSchema = `CREATE SCHEMA "a TO PUBLIC"; CREATE EXTENSION citext;
	CREATE TABLE ledger (id serial PRIMARY KEY, note text); INSERT INTO ledger DEFAULT VALUES;
	CREATE TABLE "a TO PUBLIC"."b; Owner: é" (id int REFERENCES ledger);
	CREATE FUNCTION f() RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN 1; END';
	CREATE MATERIALIZED VIEW totals AS SELECT count(*), f() FROM ledger;
	CREATE TYPE mood AS ENUM (); SELECT lo_create(4711);`

// randomPrivileges returns statements that change the privileges on privilegedSchema.
func randomPrivileges(seed uint64) string {
	const onTables = "SELECT INSERT UPDATE DELETE TRUNCATE REFERENCES ALL"
	targets := []struct{ prefix, privileges, object string }{
		{"", onTables, "ledger"},
		{"", "UPDATE(note) SELECT(id,note)", "ledger"},
		{"", onTables, `"a TO PUBLIC"."b; Owner: é"`},
		{"", "SELECT", "totals"},
		{"", "USAGE UPDATE", "SEQUENCE ledger_id_seq"},
		{"", "EXECUTE", "FUNCTION f"},
		{"", "USAGE", "TYPE mood"},
		{"", "SELECT UPDATE", "LARGE OBJECT 4711"},
		{"ALTER DEFAULT PRIVILEGES", onTables, "TABLES"},
		{"ALTER DEFAULT PRIVILEGES", "EXECUTE", "FUNCTIONS"},
		{`ALTER DEFAULT PRIVILEGES IN SCHEMA "a TO PUBLIC"`, "USAGE", "SEQUENCES"},
		{"", "CREATE", "SCHEMA public"},
		{"", "USAGE CREATE", `SCHEMA "a TO PUBLIC"`},
	}
	random := rand.New(rand.NewPCG(seed, 0))
	pick := func(words string) string {
		all := strings.Fields(words)
		return all[random.IntN(len(all))]
	}

	var sql strings.Builder
	for _, target := range targets {
		for range 6 {
			verb, preposition, _ := strings.Cut(pick("GRANT/TO REVOKE/FROM"), "/")
			fmt.Fprintf(&sql, "%s %s %s ON %s %s %s;\n", target.prefix, verb, pick(target.privileges), target.object,
				preposition, pick("CURRENT_USER PUBLIC pg_monitor"))
		}
	}
	return sql.String()
}

// listPrivileges lists those of the current user and of PUBLIC.
const listPrivileges = `SELECT string_agg(line, E'\n' ORDER BY line) FROM (
	SELECT concat_ws(' ', name, privilege_type, CASE grantee WHEN 0 THEN 'PUBLIC' ELSE 'owner' END) AS line FROM (
		SELECT relname::text AS name,
				coalesce(relacl, acldefault(translate(relkind::text, 'mS', 'rs')::"char", relowner)) AS acl
			FROM pg_class WHERE oid >= 16384 AND relkind IN ('r', 'm', 'S')
		UNION ALL SELECT attname, attacl FROM pg_attribute WHERE attrelid >= 16384
		UNION ALL SELECT proname, coalesce(proacl, acldefault('f', proowner)) FROM pg_proc
			WHERE proname IN ('f', 'pg_cancel_backend')
		UNION ALL SELECT typname, coalesce(typacl, acldefault('T', typowner)) FROM pg_type WHERE typname = 'mood'
		UNION ALL SELECT nspname, coalesce(nspacl, acldefault('n', nspowner)) FROM pg_namespace
		UNION ALL SELECT oid::text, coalesce(lomacl, acldefault('L', lomowner)) FROM pg_largeobject_metadata
		UNION ALL SELECT concat('default ', defaclobjtype, defaclnamespace::regnamespace), defaclacl FROM pg_default_acl
		UNION ALL SELECT concat('default ', kind, '-'), acldefault(kind, oid) FROM pg_roles, unnest('{r,f}'::"char"[]) kind
			WHERE rolname = current_user AND kind NOT IN (SELECT defaclobjtype FROM pg_default_acl)
	) objects, aclexplode(nullif(acl, '{}')) WHERE grantee = 0 OR pg_get_userbyid(grantee) = current_user) lines`

func TestPrivileges_SurviveRestoreAndImport(t *testing.T) {
	ctx := Context(t)
	n := primaryWithShop(t, ctx)
	d := databases(n, true)
	Check(t, "create", n.EnsureApplication(ctx, order, password))
	list := func(a postgres.Application) string { return Value(t, ctx, login(t, ctx, n, a, ``), listPrivileges) }

	const seed = 1
	const lockOut = `REVOKE ALL ON ledger, totals FROM clerk; GRANT SELECT, INSERT, UPDATE (note) ON ledger TO clerk;
		REVOKE ALL ON FUNCTION f FROM clerk, PUBLIC; REVOKE ALL ON SCHEMA "a TO PUBLIC" FROM clerk, PUBLIC`
	login(t, ctx, n, shop, privilegedSchema+randomPrivileges(seed)+lockOut)
	want := list(shop)
	saved := dump(t, ctx, d)

	Check(t, "restore", restore(ctx, d, order.Database, bytes.NewReader(saved)))
	if diff := cmp.Diff(want, list(order)); diff != "" {
		t.Errorf("seed %d: privileges after a restore for another user (-want +got):\n%s", seed, diff)
	}
	const grantsToOthers = `SELECT count(*) FROM pg_shdepend WHERE deptype = 'a' AND refobjid = 'clerk'::regrole
		AND dbid = (SELECT oid FROM pg_database WHERE datname = 'order')`
	if got := n.Value(ctx, grantsToOthers); got != "0" {
		t.Errorf("the dump's owner has privileges on %s restored objects; want none", got)
	}

	request := &pb.ImportDatabaseRequest{Name: order.Database, Replace: true}
	notes, err := d.Import(ctx, request, bytes.NewReader(saved))
	Check(t, "import", err)
	if diff := cmp.Diff(want, list(order)); diff != "" || len(notes) > 0 {
		t.Errorf("seed %d: privileges after an import with the notes %q (-want +got):\n%s", seed, notes, diff)
	}
}

func TestImport_PrivilegesFromAnotherServer(t *testing.T) {
	ctx := Context(t)
	n := primaryWithShop(t, ctx)
	const script = `CREATE TABLE public.ledger ();
-- Name: FUNCTION gone(); Type: ACL; Schema: public; Owner: postgres
REVOKE ALL ON FUNCTION public.gone() FROM PUBLIC;
-- Name: TABLE ledger; Type: ACL; Schema: public; Owner: Old Owner
REVOKE ALL ON TABLE public.ledger FROM "Old Owner";
GRANT SELECT,MAINTAIN,UPDATE ON TABLE public.ledger TO "Old Owner";
GRANT ALL ON TABLE public.ledger TO admin;
`
	request := &pb.ImportDatabaseRequest{Name: shop.Database, Replace: true}
	notes, err := databases(n, true).Import(ctx, request, strings.NewReader(script))
	if err != nil || !strings.Contains(fmt.Sprint(notes), "gone()") {
		t.Errorf("Import() = %q, %v; want a note about the missing function", notes, err)
	}

	const mayUpdateAndDelete = `SELECT concat(has_table_privilege('ledger', 'UPDATE'),
		has_table_privilege('ledger', 'DELETE'))`
	if got := Value(t, ctx, login(t, ctx, n, shop, ``), mayUpdateAndDelete); got != "tf" {
		t.Errorf("the privileges UPDATE and DELETE are %q; want only the first", got)
	}
}
