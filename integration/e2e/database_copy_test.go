package e2e

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pgx/v5"

	"kineshim/testkit/pgtest"
)

// shopSchema has all that the manual promises to bring back with the table orders.
const shopSchema = `CREATE TABLE customers (id int PRIMARY KEY);
CREATE TYPE stage AS ENUM ('new', 'paid');
CREATE TABLE orders (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, number serial, customer int REFERENCES customers,
	total numeric NOT NULL DEFAULT 1 CHECK (total > 0), stage stage DEFAULT 'new', note text, UNIQUE (id, number))
	PARTITION BY RANGE (id);
CREATE SCHEMA archive;
CREATE TABLE archive."Old.orders*" PARTITION OF orders FOR VALUES FROM (1) TO (100);
CREATE TABLE new_orders PARTITION OF orders DEFAULT;
CREATE INDEX by_note ON orders (lower(note)) WHERE stage = 'new';
CREATE FUNCTION touch() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
CREATE TRIGGER touch BEFORE UPDATE ON orders FOR EACH ROW EXECUTE FUNCTION touch();
COMMENT ON TABLE orders IS 'the orders';
GRANT SELECT ON orders TO PUBLIC;
INSERT INTO customers VALUES (1);
INSERT INTO orders (customer, note) SELECT 1, E'größe\n\\.\n' || n FROM generate_series(1, 500) n`

// manualCommands returns the commands in a section of a page, without sudo.
func manualCommands(t *testing.T, page, heading string) (commands []string) {
	text, err := os.ReadFile(filepath.Join("../../docs", page))
	must(t, err)
	_, section, _ := strings.Cut(string(text), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for line := range strings.Lines(section) {
		if command, ok := strings.CutPrefix(line, "    "); ok {
			commands = append(commands, strings.TrimPrefix(strings.TrimSpace(command), "sudo "))
		}
	}
	if len(commands) == 0 {
		t.Fatalf("%s has no commands under %q", page, heading)
	}
	return commands
}

// shell runs a command line in dir, in which shimctl is that of the node.
func (c databaseCLI) shell(dir, line, stdin string, code int, parts ...string) {
	c.t.Helper()
	cmd := exec.CommandContext(c.t.Context(), "sh", "-c", `shimctl() { "$BINARY" --socket "$SOCKET" "$@"; }; `+line)
	cmd.Env = append(os.Environ(), "BINARY="+shared.binaries.Shimctl, "SOCKET="+c.r.SocketPath(c.node))
	cmd.Dir, cmd.Stdin = dir, strings.NewReader(stdin)
	began := time.Now()
	must(c.t, prints(cmd, code, parts...))
	c.t.Logf("%s: %v", line, time.Since(began).Round(time.Millisecond))
}

func TestDatabaseCopy_ManualGetsOneTableBack(t *testing.T) {
	r, primary, standby := startDatabaseCLI(t)
	l := &lifetime{rig: r, t: t, pgDump: newestPgDump(t, pgtest.New(t))}
	ctx, dir := t.Context(), t.TempDir()
	standby.run("create shop --dump-every 1m", "", 1, "between 5m")
	_, application := standby.create("shop --user clerk --dump-every 15m")
	standby.create("shop")
	l.run(primary.node, "config get", 0, "dump_every: 15m")
	standby.sql("shop", shopSchema, "")
	l.run(primary.node, "backup setup --same-disk "+filepath.Join(sharedDir(t), "backup"), 0)
	l.run(primary.node, "backup now", 0)
	want := l.state("shop")

	time.Sleep(time.Second) // --at has whole seconds
	beforeDrop := time.Now().Format("2006-01-02T15:04:05")
	time.Sleep(time.Second)
	standby.sql("shop", "DROP TABLE orders", "")
	l.run(primary.node, "backup now", 0)

	for line, why := range map[string]string{"--database shop --as ''": "needs a name", "--as old": "--database"} {
		primary.shell(dir, "shimctl backup restore --yes "+line, "", 2, why)
	}
	primary.shell(dir, "shimctl backup restore --database shop --as legacy", "", 1, "already has the name")
	primary.shell(dir, "shimctl backup restore --database shop --as too_new", "", 0, "isn't backed up")
	primary.shell(dir, "shimctl database export too_new x.sql --table orders", "", 1, "earlier dump")

	primary.shell(dir, "shimctl backup restore --database shop --as old --at "+beforeDrop, "", 0)
	primary.shell(dir, "shimctl database export old x.sql --table new_orders", "", 1, "is a partition of orders")
	primary.run("drop old --yes", "", 0)

	for _, line := range manualCommands(t, "recover/restore.md", "Get one table back") {
		primary.shell(dir, strings.Replace(line, "--at 2h", "--at "+beforeDrop, 1), "drop shop_old\n", 0)
	}
	if diff := cmp.Diff(want, l.state("shop")); diff != "" {
		t.Errorf("after the recipe (-before the drop +now):\n%s", diff)
	}
	must(t, application.Ping(ctx))
	standby.sql("shop", "INSERT INTO orders DEFAULT VALUES RETURNING id, number", "501|501")
	if d := standby.list().Find("shop_old"); d != nil {
		t.Errorf("the recipe has left %v", d)
	}

	// The other copy outlives a restore of its original, and a failover.
	standby.sql("too_new", "INSERT INTO customers VALUES (2)", "")
	l.run(primary.node, "backup restore --yes --database shop", 0)
	l.run(primary.node, "backup verify", 0)
	l.run(primary.node, "backup restore --database too_new --as x", 1, "no dump")
	r.waitArmed(t)
	must(t, r.KillNode(primary.node))
	r.awaitPrimary(t, standby.node)
	r.eventually(t, "the copy accepts sessions", func(context.Context) error {
		return prints(standby.command("psql too_new -- -c SELECT"), 0)
	})
	standby.sql("too_new", "SELECT current_user, count(*) FROM customers", "clerk|2")
	standby.run("list", "", 0, "copy of shop")
	t.Logf("\n%s", standby.output(standby.command("list")))

	_, stranger := standby.create("legacy")
	elsewhere := stranger.Config()
	elsewhere.Database = "too_new"
	if conn, err := pgx.ConnectConfig(ctx, elsewhere); err == nil {
		conn.Close(ctx)
		t.Error("another application can connect to the copy")
	}

	standby.run("import too_new --replace", "SELECT 1;", 1, "is a copy of shop")
	standby.run("drop shop --yes", "", 1, "drop too_new first")
	standby.run("drop too_new --yes", "", 0)
	standby.sql("shop", "SELECT count(*) FROM customers", "1")
}
