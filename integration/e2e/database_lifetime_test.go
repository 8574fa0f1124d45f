package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"kineshim/integration/harness/appschema"
	"kineshim/testkit/pgtest"
)

// generatedDatabases fit beside the harness's own without a restart of PostgreSQL.
const generatedDatabases = 2

// listOwners reads the owners in the catalogs, because a dump has none for extensions.
const listOwners = `SELECT (pg_identify_object(tableoid, oid, 0)).identity COLLATE "C", owner::regrole::text FROM (
	SELECT tableoid, oid, extowner AS owner FROM pg_extension
	UNION ALL SELECT tableoid, oid, relowner FROM pg_class WHERE relnamespace <> 'pg_toast'::regnamespace
	UNION ALL SELECT tableoid, oid, proowner FROM pg_proc
	UNION ALL SELECT tableoid, oid, typowner FROM pg_type WHERE typcategory <> 'A'
	UNION ALL SELECT tableoid, oid, collowner FROM pg_collation
	UNION ALL SELECT tableoid, oid, nspowner FROM pg_namespace WHERE nspname !~ '^pg_') objects
	WHERE oid >= 16384 AND (tableoid, oid) NOT IN (SELECT classid, objid FROM pg_depend WHERE deptype = 'e')
	ORDER BY 1, 2`

var (
	dumpedRows = regexp.MustCompile(`(?ms)^COPY [^\n]* FROM stdin;\n.*?^\\\.$`)
	// dumpNoise are the server's version, a random key, and an internal note that PostgreSQL 17.12
	// keeps for each column.
	dumpNoise    = regexp.MustCompile(`(?m)^(-- Dumped from |\\(un)?restrict |ALTER .* SET \(pg_attver=\d+\);$).*\n`)
	namedNotNull = regexp.MustCompile(` CONSTRAINT \S+ NOT NULL`)
)

// namesNotNullSince is the first version of PostgreSQL that stores names of NOT NULL constraints.
const namesNotNullSince = 18

// lifetime is a cluster with generated databases.
type lifetime struct {
	*rig
	t *testing.T
	// pgDump is that of the newest version in the test.
	pgDump string
	// imported has each database's state after its import.
	imported map[string]string
}

func (l *lifetime) onPrimary() databaseCLI { return databaseCLI{l.t, l.rig, l.primary(l.t)} }

func (l *lifetime) run(node, line string, code int, parts ...string) {
	l.t.Helper()
	must(l.t, prints(l.shimctlCommand(l.t.Context(), node, strings.Fields(line)...), code, parts...))
}

// dump returns a database as text, with each table's rows sorted.
func (l *lifetime) dump(dsn string, flags ...string) string {
	out := l.onPrimary().output(exec.CommandContext(l.t.Context(), l.pgDump, append(flags, "--dbname="+dsn)...))
	return dumpedRows.ReplaceAllStringFunc(dumpNoise.ReplaceAllString(string(out), ""), func(table string) string {
		lines := strings.Split(table, "\n")
		slices.Sort(lines[1 : len(lines)-1])
		return strings.Join(lines, "\n")
	})
}

func (l *lifetime) uri(database string) string {
	_, conn := l.onPrimary().create(database)
	return conn.Config().ConnString()
}

// state returns a database's definitions, rows, privileges and owners.
func (l *lifetime) state(database string) string {
	cli := l.onPrimary()
	return string(cli.output(cli.command("psql "+database+" -- -XqAtc", listOwners))) + l.dump(l.uri(database))
}

// importGenerated imports a generated database from a plain PostgreSQL, and compares the two.
func (l *lifetime) importGenerated(plain *pgtest.Server, seed uint64) {
	t, database := l.t, fmt.Sprint("seed", seed)
	must(t, plain.Exec(`CREATE DATABASE `+database+` TEMPLATE template0 ENCODING UTF8 LOCALE 'C.UTF-8'`))
	_, err := plain.Admin(t, database).Exec(t.Context(), appschema.Generate(seed))
	must(t, err)

	format := []string{"--format=plain", "--format=custom"}[seed%2]
	export, err := plain.Command("pg_dump", format, "--dbname="+plain.SuperDSN(database))
	must(t, err)
	cli := l.onPrimary()
	cli.create(database + " --extension " + appschema.ListedExtension)
	cli.run("import "+database, string(cli.output(export)), 0)

	ignored := []string{"--no-owner", "--no-privileges"}
	if diff := cmp.Diff(l.dump(plain.SuperDSN(database), ignored...), l.dump(l.uri(database), ignored...)); diff != "" {
		t.Fatalf("%s after its import (-plain PostgreSQL +ours):\n%s", database, diff)
	}
	l.imported[database] = l.state(database)
}

func (l *lifetime) requireUnchanged(step string) {
	l.t.Helper()
	l.waitArmed(l.t)
	for database, want := range l.imported {
		l.eventually(l.t, database+" accepts sessions", func(context.Context) error {
			return prints(l.onPrimary().command("psql "+database+" -- -c SELECT"), 0)
		})
		if diff := cmp.Diff(want, l.state(database)); diff != "" {
			l.t.Errorf("%s after %s (-imported +now):\n%s", database, step, diff)
		}
	}
}

// KINESHIM_SEED selects other databases.
func TestPostgresUpgrade_GeneratedDatabasesSurviveEachStep(t *testing.T) {
	r, first, second := startDatabaseCLI(t)
	plain := pgtest.New(t)
	l := &lifetime{rig: r, t: t, pgDump: newestPgDump(t, plain), imported: map[string]string{}}
	seed, _ := strconv.ParseUint(os.Getenv("KINESHIM_SEED"), 10, 32) // 0 by default
	for i := range uint64(generatedDatabases) {
		l.importGenerated(plain, seed*generatedDatabases+i)
	}

	r.waitArmed(t)
	must(t, r.KillNode(first.node))
	r.awaitPrimary(t, second.node)
	r.start(t, first.node)
	l.requireUnchanged("a failover")

	l.run(second.node, "backup setup --same-disk "+filepath.Join(sharedDir(t), "backup"), 0)
	for database := range l.imported {
		second.sql(database, `DROP EXTENSION hstore CASCADE; DROP TABLE accounts CASCADE`, "")
		l.run(second.node, "backup restore --yes --database "+database, 0)
	}
	l.requireUnchanged("a restore")

	target := targetMajor(t, r)
	if target < namesNotNullSince {
		for database, state := range l.imported {
			l.imported[database] = namedNotNull.ReplaceAllString(state, " NOT NULL")
		}
	}

	upgrade := fmt.Sprint("postgres upgrade --to ", target)
	for database := range l.imported {
		l.run(first.node, upgrade+" --check", refusedAsUnsafe, "\n  database "+database, "--accept-blocked-updates")
	}
	l.run(first.node, upgrade+" --accept-blocked-updates", 0)
	l.requireUnchanged("a major upgrade")
	for database := range l.imported {
		first.sql(database, `DELETE FROM audit; DROP EXTENSION hstore CASCADE`, "")
	}
}

// refusedAsUnsafe is shimctl's exit code.
const refusedAsUnsafe = 5

func (r *rig) awaitPrimary(t *testing.T, node string) {
	t.Helper()
	r.eventually(t, node+" takes over", func(ctx context.Context) error {
		if primary := r.Primary(ctx); primary != node {
			return fmt.Errorf("the primary is %q", primary)
		}
		return nil
	})
}

// newestPgDump looks where scripts/postgres-upgrade-test.sh mounts the versions.
func newestPgDump(t *testing.T, installed *pgtest.Server) string {
	all, err := filepath.Glob("/usr/lib/postgresql/*/bin/pg_dump")
	must(t, err)
	if len(all) > 0 {
		return slices.Max(all)
	}

	cmd, err := installed.Command("pg_dump")
	must(t, err)
	return cmd.Path
}
