package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
	"google.golang.org/protobuf/encoding/protojson"

	"kineshim/integration/harness/cluster"
	"kineshim/proto"
	"kineshim/testkit/testenv"
)

// databaseCLI runs shimctl database on one node, with variables that must have no effect.
type databaseCLI struct {
	t    *testing.T
	r    *rig
	node string
}

// startDatabaseCLI returns a cluster whose files have the database legacy.
func startDatabaseCLI(t *testing.T) (r *rig, primary, standby databaseCLI) {
	password := filepath.Join(sharedDir(t), "password")
	must(t, os.WriteFile(password, []byte(`p@ss/w:rd \%`), 0o644))
	r, _ = ownCluster(t, func(o *cluster.Options) {
		o.Extra = map[string]string{}
		for _, node := range cluster.DataNodes {
			o.Extra[node] = fmt.Sprintf("applications: {listen: ['127.0.0.1:%d'], "+
				"databases: [{name: legacy, password_file: %s}]}\n", testenv.Port(t), password)
		}
	})
	return r, databaseCLI{t, r, r.primary(t)}, databaseCLI{t, r, cluster.Other(r.primary(t))}
}

func (c databaseCLI) command(line string, more ...string) *exec.Cmd {
	cmd := c.r.shimctlCommand(c.t.Context(), c.node, append(strings.Fields("database "+line), more...)...)
	cmd.Env = append(os.Environ(), "PGPASSWORD=wrong", "PGSERVICE=none", "PGSSLMODE=require", "PGOPTIONS=-c no=such")
	return cmd
}

func (c databaseCLI) run(line, stdin string, code int, parts ...string) {
	c.t.Helper()
	cmd := c.command(line)
	cmd.Stdin = strings.NewReader(stdin)
	if err := prints(cmd, code, parts...); err != nil {
		c.t.Error(err)
	}
}

func (c databaseCLI) output(cmd *exec.Cmd) []byte {
	c.t.Helper()
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		c.t.Fatalf("%q: %v\n%s", cmd.Args, err, &stderr)
	}
	return out
}

func (c databaseCLI) sql(database, query, want string) {
	c.t.Helper()
	if got := c.output(c.command("psql "+database+" -- -XqAtc", query)); strings.TrimSpace(string(got)) != want {
		c.t.Errorf("%s: got %q, want %q", query, got, want)
	}
}

// create returns the password, and a session from the printed URI.
func (c databaseCLI) create(line string) (string, *pgx.Conn) {
	c.t.Helper()
	var keys map[string]string
	must(c.t, json.Unmarshal(c.output(c.command("create -o json "+line)), &keys))
	conn, err := pgx.Connect(c.t.Context(), keys["uri"])
	must(c.t, err)
	c.t.Cleanup(func() { conn.Close(context.Background()) })
	return keys["password"], conn
}

func (c databaseCLI) list() *proto.ListDatabasesResponse {
	c.t.Helper()
	all := new(proto.ListDatabasesResponse)
	must(c.t, protojson.Unmarshal(c.output(c.command("list -o json")), all))
	return all
}

// edit runs config edit with a shell command as the editor.
func (c databaseCLI) edit(flags, editor string, code int, parts ...string) {
	c.t.Helper()
	cmd := c.r.shimctlCommand(c.t.Context(), c.node, strings.Fields("config edit "+flags)...)
	cmd.Env = append(os.Environ(), "VISUAL="+editor, "TMPDIR="+c.t.TempDir())
	must(c.t, prints(cmd, code, parts...))
}

func TestDatabaseCommand_CreateListDrop(t *testing.T) {
	r, primary, standby := startDatabaseCLI(t)
	ctx := t.Context()
	_, legacy := standby.create("legacy")
	password, _ := standby.create("my-shop --user clerk")
	samePassword := func(c databaseCLI, line string) {
		t.Helper()
		if got, _ := c.create(line); got != password {
			t.Errorf("create %s has changed the password", line)
		}
	}
	samePassword(primary, "my-shop")
	samePassword(primary, "logs --user clerk --locale C")
	standby.sql("my-shop", "CREATE TABLE t AS SELECT 7; SELECT current_user", "clerk")
	dump := filepath.Join(t.TempDir(), "my-shop.dump")
	standby.run("export my-shop "+dump, "", 0, "Exported")
	must(t, prints(exec.Command("pg_restore", "--no-owner", "--no-acl", "-f-", dump), 0, "stdin;\n7\n"))
	standby.run("psql my-shop -- -v ON_ERROR_STOP=1", "nonsense;", 3, "syntax error")
	for line, why := range map[string]string{
		"create Shop": "not a valid name", "create kubernetes": "reserved", "create x --user kine": "reserved",
		"create my-shop --user x": "belongs to the user clerk", "create my-shop --locale C": "database drop my-shop",
		"create x --connections -1": "at least 1", "create x --listen 5432x": "listen", "psql x": "not configured",
		"drop kubernetes --yes": "no database", "drop postgres --yes": "no database", "drop logs": "confirmation required",
		"create my-shop --extension dblink":                                        "dblink is not supported",
		"create x --secret a/b --kubeconfig " + filepath.Join(t.TempDir(), "none"): "nothing was changed",
	} {
		standby.run(line, "", 1, why)
	}
	var creating sync.WaitGroup
	for i, c := range []databaseCLI{primary, standby, primary, standby} {
		creating.Go(func() { c.run(fmt.Sprintf("create app%d", i%3), "", 0, "postgresql://", "restart") })
	}
	creating.Wait()
	primary.edit("", standby.command("create app0 --connections 3").String()+"; sed -i s/app1/other/", 1,
		"changed meanwhile")
	must(t, legacy.Ping(ctx))
	must(t, prints(r.shimctlCommand(ctx, primary.node, "backup", "setup", sharedDir(t)+"/b", "--same-disk"), 0))
	if d := standby.list().Find("legacy"); d.Connections != 1 || d.SizeBytes == 0 || d.LastBackup == "" {
		t.Errorf("listed %v", d)
	}

	must(t, r.KillNode(primary.node))
	primary, standby = standby, primary
	r.eventually(t, "the failover", func(context.Context) error { return prints(primary.command("list"), 0) })
	samePassword(primary, "alone --user clerk")
	r.start(t, standby.node)
	r.waitArmed(t)
	standby.run("drop logs", "drop logs\n", 0, "ALL DATA", "Dropped")
	samePassword(standby, "my-shop")
	standby.sql("my-shop", "TABLE t", "7")

	standby.sql("app1", "CREATE TABLE t AS SELECT 8", "")
	_, old := standby.create("app1")
	const deleteTwo = `sed -i '/name: app[12]/,+2d'`
	standby.edit("", deleteTwo, 5, "the database app1", "the database app2", "--yes")
	standby.sql("app1", "TABLE t", "8")
	standby.edit("--yes", deleteTwo, 0, "the database app1", "the database app2")
	standby.run("list", "", 0, "removed from the settings")
	standby.run("create app1", "", 0, "keeps its data", "--new-password")
	again, err := pgx.ConnectConfig(ctx, old.Config())
	must(t, err)
	must(t, again.Close(ctx))
	standby.create("app1 --new-password")
	standby.sql("app1", "TABLE t", "8")

	t.Logf("\n%s", standby.output(standby.command("list")))
	for name := range strings.FieldsSeq("alone app0 app1 app2 legacy my-shop") {
		standby.run("drop --yes "+name, "", 0)
	}
	standby.run("list", "", 0, "There are no databases")
	standby.create("my-shop --user clerk --locale C")
	standby.sql("my-shop", "SELECT datctype, to_regclass('t') FROM pg_database WHERE datname = 'my-shop'", "C|")
}

func TestDatabaseCommand_SlowCreateIsNoFailure(t *testing.T) {
	r, primary, standby := startDatabaseCLI(t)
	standby.create("legacy --extension citext")

	// create checks all databases' extensions. An application's own locks would only delay it for 3 s.
	dsn, err := r.SuperuserDSN(primary.node)
	must(t, err)
	session, err := pgx.Connect(t.Context(), dsn+" dbname=legacy")
	must(t, err)
	_, err = session.Exec(t.Context(), "BEGIN; LOCK pg_catalog.pg_extension")
	must(t, err)

	var out bytes.Buffer
	create := standby.command("create shop")
	create.Stdout, create.Stderr = &out, &out
	must(t, create.Start())
	r.eventually(t, "the primary reports the delay", func(ctx context.Context) error {
		return prints(r.shimctlCommand(ctx, primary.node, "status"), 0, "still being applied")
	})
	must(t, session.Close(t.Context()))

	if err := create.Wait(); err != nil || strings.Count(out.String(), ": up to date") != len(cluster.Nodes) {
		t.Errorf("create: %v; want every member up to date in:\n%s", err, &out)
	}
}
