package pgupgrade

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"kineshim/postgres"
	"kineshim/postgres/pgserver"
	"kineshim/postgres/pgsession"
)

// probe fails if it runs as a superuser, if it can become one, or if it can change a subscription.
const probe = `CREATE FUNCTION attempt(statement text) RETURNS bool LANGUAGE plpgsql AS $$
	BEGIN
		EXECUTE statement;
		RAISE no_data_found; -- rolls it back
	EXCEPTION
		WHEN no_data_found THEN RETURN true;
		WHEN insufficient_privilege OR undefined_object OR read_only_sql_transaction THEN RETURN false;
	END $$;
	CREATE FUNCTION probe(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS $$
	BEGIN
		IF (SELECT rolsuper FROM pg_catalog.pg_roles WHERE rolname = current_user)
			OR public.attempt('SET SESSION AUTHORIZATION ` + postgres.Superuser + `')
			OR public.attempt('ALTER SUBSCRIPTION ` + mark + ` SET (synchronous_commit = local)') THEN
			RAISE 'the application''s code has run with too many privileges, as %', current_user;
		END IF;
		RETURN n;
	END $$;
	CREATE DOMAIN probed AS int CHECK (probe(VALUE) > 0)`

// callers make PostgreSQL call probe when they are created, loaded, replicated, read or analyzed. %[1]s is
// a table with the columns id and n.
var callers = []string{
	`ALTER TABLE %[1]s ADD CHECK (probe(n) > 0)`,
	`ALTER TABLE %[1]s ADD CHECK (probe(n) > 0) NOT VALID`,
	`ALTER TABLE %[1]s ADD checked probed DEFAULT 1`,
	`ALTER TABLE %[1]s ADD list probed[] DEFAULT '{1}'`,
	`ALTER TABLE %[1]s ADD computed int GENERATED ALWAYS AS (n + probe(1)) STORED`,
	`CREATE INDEX ON %[1]s ((n + probe(1)))`,
	`CREATE INDEX ON %[1]s (n) WHERE n > probe(1)`,
	`CREATE INDEX ON %[1]s (id, (n + probe(1))); ALTER TABLE %[1]s REPLICA IDENTITY FULL`,
	`CREATE STATISTICS %[1]s_statistics ON (n + probe(1)) FROM %[1]s`,
	`CREATE VIEW %[1]s_view AS SELECT '{1}'::probed[]`,
	`CREATE MATERIALIZED VIEW %[1]s_stored AS SELECT probe(n) FROM %[1]s`,
	`CREATE POLICY mine ON %[1]s USING ('{1}'::probed[] IS NULL); ALTER TABLE %[1]s ENABLE ROW LEVEL SECURITY`,
	`CREATE FUNCTION %[1]s_function(probed[] DEFAULT '{1}') RETURNS int LANGUAGE sql RETURN 1`,
	`CREATE TABLE %[1]s_parts (n probed) PARTITION BY LIST (n);
		CREATE TABLE %[1]s_part PARTITION OF %[1]s_parts (PRIMARY KEY (n)) FOR VALUES IN (1)`,
	`ALTER TABLE %[1]s OWNER TO pg_database_owner`,
	`COMMENT ON TABLE %[1]s IS 'a comment'`,
}

// misleading has names that look like the superuser's entries in a list of pg_restore.
const misleading = `CREATE TABLE "x ` + postgres.Superuser + `
1; 2615 1 SCHEMA - x ` + postgres.Superuser + `" (list probed[] PRIMARY KEY DEFAULT '{1}')`

// restrictedTables has an owner that lacks privileges which the load, the subscription and Compare need.
const restrictedTables = `CREATE TABLE ledger (id serial PRIMARY KEY, note text); INSERT INTO ledger VALUES (1);
	REVOKE ALL ON ledger FROM shop_user; GRANT SELECT (id), UPDATE (note) ON ledger TO shop_user;
	GRANT REFERENCES ON ledger TO PUBLIC; REVOKE EXECUTE ON FUNCTION probe FROM PUBLIC;
	ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO PUBLIC;
	CREATE PUBLICATION own FOR TABLE ledger; COMMENT ON DATABASE shop IS 'a comment';
	ALTER DATABASE shop SET default_transaction_read_only = on; ALTER ROLE shop_user SET statement_timeout = '1h'`

// privileges lists the objects of the database shop with their owners, privileges and comments, and the
// state of its owner. It omits MAINTAIN, which only some versions have.
func privileges(t *testing.T, ctx context.Context, s *pgserver.Server) []string {
	t.Helper()
	all := sql(t, ctx, s, "shop", `SELECT string_agg(line, E'\n' ORDER BY line) FROM (
		SELECT concat_ws(' ', relname, relowner::regrole, obj_description(oid), ARRAY(
				SELECT grantee::regrole || ':' || privilege_type FROM aclexplode(relacl)
				WHERE privilege_type <> 'MAINTAIN' ORDER BY 1))
			FROM pg_class WHERE relnamespace = 'public'::regnamespace
		UNION ALL SELECT concat(attname, attacl) FROM pg_attribute WHERE attrelid = 'public.ledger'::regclass
		UNION ALL SELECT concat(proname, proowner::regrole, proacl) FROM pg_proc WHERE oid >= 16384
		UNION ALL SELECT concat(defaclrole::regrole, defaclobjtype) FROM pg_default_acl
		UNION ALL SELECT concat(pubname, pubowner::regrole) FROM pg_publication
		UNION ALL SELECT evtname::text FROM pg_event_trigger
		UNION ALL SELECT concat(datacl, shobj_description(oid, 'pg_database')) FROM pg_database WHERE datname = 'shop'
		UNION ALL SELECT concat(rolpassword, rolconnlimit) FROM pg_authid WHERE rolname = 'shop_user'
		UNION ALL SELECT unnest(setconfig) FROM pg_db_role_setting) lines (line)`)
	return strings.Split(all, "\n")
}

func TestSuccessor_RunsApplicationsCodeAsItsOwner(t *testing.T) {
	ctx := testContext(t)
	p := newPrimary(t, ctx, func(c *postgres.Config) { c.AdmitAllRoles = true })
	p.database(ctx, "shop") // it has no entry, as if it had been removed from the settings
	owner, err := pgsession.Connect(ctx, p.Config.SocketDir, p.Config.Port, "shop_user", "secret-of-shop", "shop", nil)
	check(t, "log in", err)
	defer pgsession.CloseSession(owner)
	on(t, ctx, owner, probe+";"+misleading)

	// Each caller gets a table, and shares it with a random one.
	const seed = 1
	random := rand.New(rand.NewPCG(seed, 0))
	var changes []string
	for i, caller := range callers {
		table := fmt.Sprint("t", i)
		on(t, ctx, owner, fmt.Sprintf(`CREATE TABLE %s (id int PRIMARY KEY, n int); INSERT INTO %[1]s VALUES (1, 1)`, table))
		for _, statement := range slices.Compact([]string{caller, callers[random.IntN(len(callers))]}) {
			on(t, ctx, owner, fmt.Sprintf(statement, table))
		}
		changes = append(changes, fmt.Sprintf(`TRUNCATE %s; INSERT INTO %[1]s VALUES (2, 2), (3, 3);
			UPDATE %[1]s SET n = 4; DELETE FROM %[1]s WHERE id = 3`, table))
	}
	on(t, ctx, owner, restrictedTables)

	// Version 15 has added privileges on parameters.
	grantsParameters := p.Major() >= 15
	if grantsParameters {
		sql(t, ctx, p.Server, "postgres", `GRANT SET ON PARAMETER session_replication_role TO shop_user`)
	}

	u := p.successor()
	check(t, "fill", u.Fill(ctx, nil))
	on(t, ctx, owner, strings.Join(changes, ";")+`; UPDATE ledger SET note = 'paid' WHERE id = 1`)
	_, err = u.Compare(ctx)
	check(t, "compare", err)
	_, err = u.Finish(ctx)
	check(t, "finish", err)

	check(t, "start the copy", u.start(ctx))
	if got := sql(t, ctx, u.server, "shop", `SELECT note FROM public.ledger`); got != "paid" {
		t.Errorf("the ledger's note is %q in the copy, want paid", got)
	}
	const mayLoad = `SELECT has_parameter_privilege('shop_user', 'session_replication_role', 'SET')`
	if grantsParameters && sql(t, ctx, u.server, "shop", mayLoad) != "t" {
		t.Error("in the copy, the owner may not set session_replication_role")
	}
	if diff := cmp.Diff(privileges(t, ctx, p.Server), privileges(t, ctx, u.server)); diff != "" {
		t.Errorf("the copy differs from the original:\n%s", diff)
	}
}
