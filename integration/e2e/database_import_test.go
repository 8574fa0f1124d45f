package e2e

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kineshim/testkit/pgtest"
)

const (
	foreignSchema = `CREATE ROLE "Old Owner"; CREATE EXTENSION citext;
		CREATE SCHEMA geo; CREATE EXTENSION earthdistance SCHEMA geo CASCADE;
		CREATE SCHEMA private AUTHORIZATION "Old Owner"; ALTER DATABASE "old-shop" SET work_mem = '5MB';
		CREATE TABLE t (id serial PRIMARY KEY, v citext) PARTITION BY RANGE (id);
		CREATE TABLE private.part PARTITION OF t DEFAULT; ALTER TABLE private.part OWNER TO "Old Owner";
		INSERT INTO t (v) VALUES (E'é;\r\n\\.\n\\connect x\nGRANT a TO b;'), (NULL), (repeat('long', 200000));
		GRANT ALL ON t TO "Old Owner"; ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO "Old Owner";
		CREATE FUNCTION f() RETURNS int BEGIN ATOMIC SELECT 1; SELECT CASE WHEN true THEN 2 END; END;
		CREATE FUNCTION g() RETURNS text LANGUAGE plpgsql AS $x$ BEGIN RETURN $$a;
b$$; END $x$;
		CREATE MATERIALIZED VIEW m AS SELECT count(*) FROM t; SELECT lo_from_bytea(4711, 'large')`
	foreignDigest = `SELECT md5(concat(string_agg(v, ',' ORDER BY id), f(), g(), (TABLE m), lo_get(4711),
		(SELECT last_value FROM t_id_seq), geo.earth())) FROM t`
)

func TestDatabaseCommand_Import(t *testing.T) {
	r, primary, standby := startDatabaseCLI(t)
	source := pgtest.New(t)
	must(t, source.Exec(`CREATE DATABASE "old-shop"`))
	must(t, source.Exec(`CREATE TABLE t AS SELECT 'in another database' AS v`))
	conn := source.Admin(t, "old-shop")
	_, err := conn.Exec(t.Context(), foreignSchema)
	must(t, err)
	var digest string
	must(t, conn.QueryRow(t.Context(), foreignDigest).Scan(&digest))
	dump := func(program string, args ...string) string {
		cmd, err := source.Command(program, append(args, "--dbname="+source.SuperDSN("old-shop"))...)
		must(t, err)
		cmd.Env = append(cmd.Environ(), "PGPASSWORD="+conn.Config().Password)
		return string(primary.output(cmd))
	}
	gzipped := func(s string) string {
		var b bytes.Buffer
		w := gzip.NewWriter(&b)
		_, err := io.WriteString(w, s)
		must(t, err)
		must(t, w.Close())
		return b.String()
	}
	plain := dump("pg_dump")
	custom := dump("pg_dump", "-Fc")
	all := dump("pg_dumpall", "--clean", "--if-exists")

	standby.create("shop --locale C")
	standby.run("import shop", plain, 1, "nothing was changed", "earthdistance")
	standby.create("shop --extension earthdistance")
	for _, content := range [][2]string{
		{"SELECT FROM lo_create(7)", "SELECT FROM lo_unlink(7)"},
		{"CREATE FUNCTION one() RETURNS int RETURN 1", "DROP FUNCTION one"},
	} {
		must(t, prints(primary.command("psql shop -- -c", content[0]), 0))
		standby.run("import shop", plain, 1, "isn't empty")
		must(t, prints(primary.command("psql shop -- -c", content[1]), 0))
	}
	// A session in the old database loses its connection, but gets no signal.
	busy := primary.command("psql shop -- -c", "SELECT pg_sleep(60)")
	var complaint strings.Builder
	busy.Stderr = &complaint
	must(t, busy.Start())
	r.eventually(t, "the session is busy", func(context.Context) error {
		return prints(primary.command("psql shop -- -c", "SELECT wait_event FROM pg_stat_activity"), 0, "PgSleep")
	})
	standby.run("import shop "+secretFile(t, plain), "", 0, "Imported")
	if err := busy.Wait(); err == nil || strings.Contains(complaint.String(), "administrator command") {
		t.Errorf("the old session: %v: %s", err, &complaint)
	}
	standby.run("import shop", plain, 1, "--replace")
	for name, content := range map[string]string{
		"custom": custom, "tar.gz": gzipped(dump("pg_dump", "-Ft")), "clean": dump("pg_dump", "--clean"),
		"create":      dump("pg_dump", "--create", "--clean", "--quote-all-identifiers", "--use-set-session-authorization"),
		"Windows":     "\ufeff" + strings.ReplaceAll(dump("pg_dump", "--inserts"), "\n", "\r\n"),
		"newer":       "\\restrict abc\nSET transaction_timeout = 0;\n" + plain + "\\unrestrict abc\n",
		"all, by tty": gzipped(strings.ReplaceAll(all, "\n", "\r\n")),
	} {
		t.Log(name)
		primary.sql("shop", "DELETE FROM t", "")
		standby.run("import shop --replace --source old-shop", content, 0)
		primary.sql("shop", foreignDigest, digest)
	}

	marker := filepath.Join(sharedDir(t), "marker")
	compressed := gzipped(custom)
	for _, bad := range []struct{ content, why string }{
		{"", "creates nothing"},
		{all, `"old-shop"`},
		{plain[:len(plain)/2], "incomplete"},
		{plain[:strings.Index(plain, "REFRESH")], "incomplete"},
		{custom[:len(custom)-100], "pg_restore"},
		{custom[:6] + "\x63" + custom[7:], "--format=plain"},
		{compressed[:len(compressed)-1], "unexpected EOF"},
		{"\xff\xfe-\x00-\x00", "UTF-16"},
		{"BEGIN; CREATE TABLE x ();", "incomplete"},
		{"CREATE TABLE x (n int);\nCOPY x FROM stdin;\n" + strings.Repeat("a\n", 1<<20) + "\\.\n", "invalid input"},
		{"\\! touch " + marker, "commands are not run"},
		{"\\connect a\n\\connect b\n", "several databases"},
		{"set role none; COPY (SELECT) TO '" + marker + "'", "42501"},
	} {
		standby.run("import shop --replace", bad.content, 1, bad.why)
	}
	if _, err := os.Stat(marker); err == nil {
		t.Error("a dump has written a file")
	}

	// The primary is busy only during an import, and then dies.
	awaitBusy := func(want string) {
		r.eventually(t, "the status shows the work in progress", func(ctx context.Context) error {
			if st, err := r.Status(ctx, primary.node); err != nil || st.GetBusy() != want {
				return fmt.Errorf("busy: %q, error: %v; want %q", st.GetBusy(), err, want)
			}
			return nil
		})
	}
	awaitBusy("")
	cmd := standby.command("import shop --replace")
	cmd.Stdin = strings.NewReader("CREATE TABLE x (); SELECT pg_sleep(60)")
	ended := make(chan error, 1)
	go func() { ended <- prints(cmd, 1) }()
	r.eventually(t, "the import runs", func(context.Context) error {
		return prints(primary.command("psql shop -- -c", "SELECT usename FROM pg_stat_activity"), 0, "kineshim-staging")
	})
	awaitBusy("restoring or importing a database")
	must(t, r.KillNode(primary.node))
	must(t, <-ended)
	r.eventually(t, "the failover", func(context.Context) error { return prints(standby.command("create shop"), 0) })
	standby.sql("shop", foreignDigest, digest)
	standby.run("import shop --replace", custom, 0)
	standby.sql("shop", "SELECT datctype, tableowner FROM pg_database, pg_tables "+
		"WHERE datname = 'shop' AND tablename = 'part'", "C|shop")
}
