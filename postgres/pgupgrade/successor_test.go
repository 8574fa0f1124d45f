package pgupgrade

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"kineshim/kineshim/kinetable"
	"kineshim/postgres"
	"kineshim/postgres/pgserver"
	"kineshim/postgres/pgsession"
	"kineshim/testkit/program"
)

// engine writes to kine's table as kineshim does, until stop, which returns how many rows were
// written.
func engine(t *testing.T, ctx context.Context, p *primary) (stop func() int64) {
	t.Helper()
	store, err := kinetable.Open(ctx, kinetable.Config{DSN: p.KineDSN(filepath.Dir(p.SocketPath()))})
	check(t, "open the table", err)
	meta, err := store.Load(ctx, func(kinetable.LoadedRow) error { return nil })
	check(t, "load", err)
	var last atomic.Int64
	end, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		for n := int64(1); ; n++ {
			select {
			case <-end:
				return
			default:
			}
			id := meta.LastID + n
			r := kinetable.Row{
				ID: id, Revision: id, Key: fmt.Sprintf("/k/%d", n%500), Created: n <= 500,
				Value: fmt.Appendf(nil, "value \x00 %d", n), Version: 1,
			}
			if !r.Created {
				first := meta.LastID + (n-1)%500 + 1
				r.PrevID, r.CreateID, r.CreateRevision, r.Version, r.FetchOld = id-500, first, first, 2, true
			}
			if err := errors.Join(store.Write(kinetable.Batch{Rows: []kinetable.Row{r}}), store.Done()); err != nil {
				t.Errorf("write row %d: %v", id, err)
				return
			}
			last.Store(n)
		}
	}()
	return sync.OnceValue(func() int64 {
		close(end)
		<-ended
		check(t, "close the table", store.Close())
		return last.Load()
	})
}

// loadAll returns everything that kineshim's engine finds in a database.
func loadAll(t *testing.T, ctx context.Context, s *pgserver.Server) ([]kinetable.LoadedRow, kinetable.Meta) {
	t.Helper()
	store, err := kinetable.Open(ctx, kinetable.Config{DSN: s.KineDSN(filepath.Dir(s.SocketPath()))})
	check(t, "open the table", err)
	defer store.Close()
	var rows []kinetable.LoadedRow
	meta, err := store.Load(ctx, func(r kinetable.LoadedRow) error {
		rows = append(rows, r)
		return nil
	})
	check(t, "load", err)
	return rows, meta
}

// shop is an application's database with most kinds of objects.
var shop = []string{
	`CREATE TABLE items (id serial PRIMARY KEY, name text UNIQUE, price numeric, ` +
		`twice numeric GENERATED ALWAYS AS (price * 2) STORED)`,
	`INSERT INTO items (name, price) SELECT 'item ' || n, n / 7.0 FROM generate_series(1, 2000) n`,
	`CREATE TABLE orders (id bigint GENERATED ALWAYS AS IDENTITY, at timestamptz, item int REFERENCES items, ` +
		`PRIMARY KEY (id, at)) PARTITION BY RANGE (at)`,
	`CREATE TABLE orders_old PARTITION OF orders FOR VALUES FROM (MINVALUE) TO ('2026-01-01')`,
	`CREATE TABLE orders_new PARTITION OF orders FOR VALUES FROM ('2026-01-01') TO (MAXVALUE)`,
	`INSERT INTO orders (at, item) SELECT timestamptz '2025-06-01' + n * interval '1 day', n FROM generate_series(1, ` +
		`400) n`,
	`CREATE TABLE notes (t text, f float8, r int4range)`, `ALTER TABLE notes REPLICA IDENTITY FULL`,
	`INSERT INTO notes SELECT 'same', 0.1, '[1,3)' FROM generate_series(1, 3)`,
	`CREATE UNLOGGED TABLE cache (k text)`, `INSERT INTO cache VALUES ('gone after a failover')`,
	`CREATE MATERIALIZED VIEW dear AS SELECT * FROM items WHERE price > 200`,
	`CREATE SEQUENCE "odd 'name"`, `SELECT setval('"odd ''name"', 77, false)`,
	`CREATE FUNCTION bump() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN NEW.name := NEW.name || '!'; RETURN NEW; END$$`,
	`CREATE TRIGGER bump BEFORE INSERT ON items FOR EACH ROW EXECUTE FUNCTION bump()`,
}

// A database is copied and followed while it is written to, beside the standby for which every
// commit waits. It then takes over in the standby's place with every row, through the same steps as
// any other takeover.
func TestSuccessor_TakesOver(t *testing.T) {
	ctx := testContext(t)
	p := newPrimary(t, ctx)
	p.database(ctx, "shop", shop...)
	u := p.successor()
	own := u.cfg.Node
	own.BinDir = u.cfg.SourceBinDir
	standby, err := pgserver.New(own)
	check(t, "standby", err)
	t.Cleanup(func() { closeServer(t, standby) })
	check(t, "slot", p.EnsureSlot(ctx))
	check(t, "clone", standby.Clone(ctx, "", nil))
	check(t, "start the standby", standby.Start(ctx, nil))
	check(t, "follow", standby.Follow(ctx))
	check(t, "pair", p.DisconnectSolo(ctx))
	stop := engine(t, ctx, p)
	_, err = u.Check(ctx)
	check(t, "check", err)
	var steps []string
	check(t, "fill", u.Fill(ctx, func(g postgres.Progress) { steps = append(steps, g.Step) }))
	t.Logf("steps: %s", strings.Join(steps, ", "))
	s, err := u.Status(ctx)
	// PostgreSQL starts the workers that follow the primary in the background.
	for end := time.Now().Add(time.Minute); err == nil && len(s.Behind) > 0 && time.Now().Before(end); {
		time.Sleep(10 * time.Millisecond)
		s, err = u.Status(ctx)
	}
	check(t, "status", err)
	if diff := cmp.Diff(Status{Whole: []string{"kubernetes", "postgres", "shop"}, LagBytes: s.LagBytes}, s); diff != "" {
		t.Error(diff)
	}
	sql(
		t,
		ctx,
		p.Server,
		"shop",
		`SET search_path = public; INSERT INTO items (name, price) VALUES ('late', 1); UPDATE items SET price = 3
			WHERE id = 5; DELETE FROM orders WHERE item = 7;
		UPDATE notes SET f = 0.2 WHERE ctid = '(0,1)'; INSERT INTO orders (at, item) VALUES ('2027-01-01', 9);
			INSERT INTO cache VALUES ('too')`,
	)
	compared, err := u.Compare(ctx)
	check(t, "compare", err)
	t.Logf("compared %+v", compared)
	if compared.Tables != 7 || compared.Rows < 2800 {
		t.Errorf("compared only %+v", compared)
	}
	check(
		t,
		"password",
		p.EnsureApplication(ctx, postgres.Application{Database: "shop", User: "shop_user", Connections: 10},
			"another secret"),
	)
	sql(t, ctx, p.Server, "shop",
		`SET search_path = public; SELECT nextval('"odd ''name"'); INSERT INTO items (name, price) VALUES ('last', 1)`)

	last := stop()
	began := time.Now()
	r, err := u.Finish(ctx)
	check(t, "finish", err)
	t.Logf("finished in %v with %d kine rows", time.Since(began), last)
	if left := p.leftovers(ctx); left != "" {
		t.Errorf("left on the primary: %s", left)
	}
	wantRows, wantMeta := loadAll(t, ctx, p.Server)

	check(t, "stop the standby", standby.Close(ctx))
	own.BinDir = u.cfg.BinDir
	b, err := pgserver.New(own)
	check(t, "the node's own", err)
	t.Cleanup(func() { closeServer(t, b) })
	check(t, "adopt", b.Adopt(ctx, r.Dir, r.SystemID))
	// As if it had been interrupted just before its end.
	marker := filepath.Join(own.StateDir, "postgres", "data.json")
	content, err := os.ReadFile(marker)
	check(t, "marker", err)
	check(t, "marker", os.WriteFile(marker, bytes.Replace(content, []byte("true"), []byte("false"), 1), 0o600))
	if d, err := b.Inspect(ctx); err != nil || d.Complete {
		t.Errorf("%+v, %v", d, err)
	}
	check(t, "adopt again", b.Adopt(ctx, r.Dir, r.SystemID))
	began = time.Now()
	lead(t, ctx, b, 2)
	t.Logf("promoted in %v", time.Since(began))
	rows, meta := loadAll(t, ctx, b)
	if diff := cmp.Diff(wantRows, rows); diff != "" || int64(len(rows)) != last {
		t.Errorf("%d kine rows, want %d: %s", len(rows), last, diff)
	}
	if diff := cmp.Diff(wantMeta, meta); diff != "" {
		t.Error(diff)
	}
	for query, want := range map[string]string{
		`SELECT count(*) || ' ' || max(name) FILTER (WHERE id = 2002) FROM public.items`:  "2002 last!",
		`SELECT twice FROM public.items WHERE id = 5`:                                     "6",
		`SELECT count(*) FROM public.orders`:                                              "400",
		`SELECT count(*) FROM public.notes WHERE f = 0.1`:                                 "2",
		`SELECT count(*) FROM public.cache`:                                               "0",
		`SELECT count(*) FROM public.dear`:                                                "600",
		`SELECT nextval('public."odd ''name"')`:                                           "78",
		`SELECT nextval('public.items_id_seq')`:                                           "2003",
		`SELECT count(*) FROM pg_publication`:                                             "0",
		`SELECT count(*) FROM pg_subscription`:                                            "0",
		`SELECT tgenabled FROM pg_trigger WHERE tgname = 'bump'`:                          "O",
		`SELECT has_function_privilege('shop_user', 'pg_cancel_backend(int)', 'EXECUTE')`: "f",
	} {
		if got := sql(t, ctx, b, "shop", query); got != want {
			t.Errorf("%s: %s, want %s", query, got, want)
		}
	}
	if _, err := os.Stat(r.Dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("%s: %v", r.Dir, err)
	}
}

func TestCheck_ListsAllRefusals(t *testing.T) {
	ctx := testContext(t)
	p := newPrimary(t, ctx, func(c *postgres.Config) { c.Settings = map[string]string{"max_prepared_transactions": "2"} })
	p.database(ctx, "shop", `CREATE TABLE plain (n int)`, `CREATE TABLE whole (j json)`,
		`ALTER TABLE whole REPLICA IDENTITY FULL`,
		`CREATE TABLE computed (n int, m int GENERATED ALWAYS AS (n + 1) STORED PRIMARY KEY)`,
		`CREATE TABLE watched (n int PRIMARY KEY)`, `CREATE TABLE guarded (n int PRIMARY KEY)`,
		`ALTER TABLE guarded ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY`,
		`CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN RETURN NEW; END$$`,
		`CREATE TRIGGER audit BEFORE INSERT ON watched FOR EACH ROW EXECUTE FUNCTION f()`,
		`ALTER TABLE watched ENABLE ALWAYS TRIGGER audit`, `SELECT lo_create(0)`)
	sql(t, ctx, p.Server, "template1", `CREATE TABLE everywhere ()`)
	sql(t, ctx, p.Server, "shop", `CREATE TABLE operators (n int PRIMARY KEY); ALTER ROLE shop_user NOLOGIN`)
	sql(t, ctx, p.Server, "postgres", `CREATE DATABASE shut ALLOW_CONNECTIONS false`)
	sql(t, ctx, p.Server, "shop",
		`CREATE SUBSCRIPTION elsewhere CONNECTION 'dbname=x' PUBLICATION x WITH (connect = false)`)
	sql(t, ctx, p.Server, "shop", `BEGIN; INSERT INTO public.watched VALUES (1); PREPARE TRANSACTION 'half'`)
	u := p.successor(func(c *postgres.Config) { c.Settings = map[string]string{"only_other_versions_have_this": "1"} })
	_, err := u.Check(ctx)
	var refused Refusals
	if !errors.As(err, &refused) {
		t.Fatalf("not refused: %v", err)
	}
	t.Log(strings.Join(refused, "\n"))
	for _, want := range []string{
		"without a primary key (public.plain)", "column j can't be compared", "generated column m in its key",
		"trigger audit of table public.watched", "1 large objects", "public.guarded has row-level security",
		"template1 has 1 tables", "database shut does not allow connections", "subscription elsewhere", "prepared " +
			"transaction 'half'",
		"no setting only_other_versions_have_this",
		"ALTER TABLE public.operators OWNER TO shop_user", "ALTER ROLE shop_user LOGIN",
	} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("missing refusal: %s", want)
		}
	}
	if len(refused) != 13 {
		t.Errorf("%d refusals, want 13", len(refused))
	}
	if err := u.Fill(ctx, nil); !errors.As(err, &refused) {
		t.Errorf("filled anyway: %v", err)
	}
	if left := p.leftovers(ctx); left != "" {
		t.Errorf("created on the primary: %s", left)
	}
}

// Changes that aren't replicated are detected, and the next Fill copies them.
func TestFill_DetectsChangedDefinitions(t *testing.T) {
	ctx := testContext(t)
	p := newPrimary(t, ctx)
	p.database(ctx, "shop", `CREATE TABLE a (n int PRIMARY KEY)`)
	p.database(ctx, "empty")
	u := p.successor()
	check(t, "fill", u.Fill(ctx, nil))
	// None of this may fail because of the upgrade.
	sql(t, ctx, p.Server, "shop",
		`SET ROLE shop_user; CREATE TABLE public.b (n int); INSERT INTO public.b VALUES (1); UPDATE public.b SET n = 2`)
	if _, err := u.Finish(ctx); err == nil {
		t.Error("finished without a table that can't be carried over")
	}
	var refused Refusals
	if err := u.Fill(ctx, nil); !errors.As(err, &refused) {
		t.Errorf("filled without a table that can't be carried over: %v", err)
	}
	sql(t, ctx, p.Server, "shop", `SET ROLE shop_user; ALTER TABLE public.b ADD PRIMARY KEY (n)`)
	if _, err := u.Finish(ctx); !errors.Is(err, ErrChanged) {
		t.Errorf("finished without a new table: %v", err)
	}
	copied := func() string {
		var all []string
		check(t, "fill again", u.Fill(ctx, func(g postgres.Progress) {
			if name, ok := strings.CutPrefix(g.Step, "following "); ok {
				all = append(all, name)
			}
		}))
		return strings.Join(all, " ")
	}
	if got := copied(); got != "shop" {
		t.Errorf("copied again: %s", got)
	}
	if got := copied(); got != "" {
		t.Errorf("copied again without a reason: %s", got)
	}
	sql(t, ctx, p.Server, "postgres", `CREATE ROLE clerk`)
	if _, err := u.Finish(ctx); !errors.Is(err, ErrChanged) {
		t.Errorf("finished without a new role: %v", err)
	}
	if got := copied(); got != "empty kubernetes shop postgres" {
		t.Errorf("copied again: %s", got)
	}
	sql(t, ctx, p.Server, "postgres", `DROP DATABASE empty WITH (FORCE)`)
	if _, err := u.Finish(ctx); err == nil {
		t.Error("finished with a database that was dropped")
	}
	check(t, "fill", u.Fill(ctx, nil))
	_, err := u.Finish(ctx)
	check(t, "finish", err)
}

// postmaster returns the process ID of a server's postmaster.
func postmaster(t *testing.T, dataDir string) int {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(dataDir, "postmaster.pid"))
	check(t, "postmaster.pid", err)
	var pid int
	_, err = fmt.Sscan(string(b), &pid)
	check(t, "postmaster.pid", err)
	return pid
}

// Whichever process is killed, and whenever: Fill continues, and no row is missing at the end.
func TestFill_ResumesAfterKill(t *testing.T) {
	phases := []string{"copying shop", "done"}
	if toBin != "" { // with two versions, because of the time it takes
		phases = append(phases, "asking", "starting", "waiting for open transactions in shop", "following shop")
	}
	for _, phase := range phases {
		for _, victim := range []string{"successor", "primary"} {
			if victim == "successor" && (phase == "asking" || phase == "starting") {
				continue // it doesn't run yet
			}
			t.Run(victim+" killed while "+phase, func(t *testing.T) {
				ctx := testContext(t)
				p := newPrimary(t, ctx)
				p.database(ctx, "shop", `CREATE TABLE a (n int PRIMARY KEY, t text)`,
					`INSERT INTO a SELECT n, repeat('x', 100) FROM generate_series(1, 50000) n`)
				u := p.successor()
				dir := u.dir
				if victim == "primary" {
					dir = p.dataDir
				}
				kill := sync.OnceFunc(func() { killed(t, dir) })
				err := u.Fill(ctx, func(g postgres.Progress) {
					if strings.HasPrefix(g.Step, phase) {
						kill()
					}
				})
				kill() // when it is done
				t.Logf("fill: %v", err)
				if victim == "primary" {
					<-p.Exited()
					p.lead(ctx, 2)
				} else if u.server.Running() {
					<-u.server.Exited()
				}
				sql(t, ctx, p.Server, "shop", `INSERT INTO public.a VALUES (0, 'after')`)
				check(t, "fill again", u.Fill(ctx, nil))
				_, err = u.Compare(ctx)
				check(t, "compare", err)
				check(t, "abandon", u.Abandon(ctx))
				if left := p.leftovers(ctx); left != "" {
					t.Errorf("left on the primary: %s", left)
				}
				if _, err := os.Stat(u.dir); !errors.Is(err, os.ErrNotExist) {
					t.Errorf("%s: %v", u.dir, err)
				}
			})
		}
	}
}

// killed kills the server on a data directory, if one is running.
func killed(t *testing.T, dataDir string) {
	if _, err := os.Stat(filepath.Join(dataDir, "postmaster.pid")); err == nil {
		if err := syscall.Kill(postmaster(t, dataDir), syscall.SIGKILL); err != nil && !errors.Is(err, syscall.ESRCH) {
			t.Errorf("kill: %v", err)
		}
	}
}

// An interrupted Finish does no harm: the primary has everything, and the next attempt takes over.
func TestFinish_RetriesAfterInterruption(t *testing.T) {
	delays := []time.Duration{300 * time.Millisecond}
	if toBin != "" {
		delays = append(delays, 0, 100*time.Millisecond, 500*time.Millisecond, 600*time.Millisecond, 700*time.Millisecond)
	}
	for _, victim := range []string{"successor", "primary"} {
		t.Run(victim, func(t *testing.T) {
			ctx := testContext(t)
			p := newPrimary(t, ctx)
			p.database(ctx, "shop", `CREATE TABLE a (n int PRIMARY KEY)`, `INSERT INTO a SELECT generate_series(1, 1000)`)
			u := p.successor()
			interrupted := 0
			for i, delay := range delays {
				check(t, "fill", u.Fill(ctx, nil))
				sql(t, ctx, p.Server, "shop", fmt.Sprintf(`INSERT INTO public.a VALUES (%d)`, 2000+i))
				dir := u.dir
				if victim == "primary" {
					dir = p.dataDir
				}
				dead := make(chan struct{})
				time.AfterFunc(delay, func() {
					killed(t, dir)
					close(dead)
				})
				_, err := u.Finish(ctx)
				<-dead
				t.Logf("killed after %v: %v", delay, err)
				if err != nil {
					interrupted++
				}
				if victim == "primary" {
					<-p.Exited()
					for len(program.In(p.dataDir)) > 0 { // the postmaster's children follow it
						time.Sleep(10 * time.Millisecond)
					}
					p.lead(ctx, uint64(i+2))
				}
			}
			if interrupted == 0 {
				t.Error("no attempt was interrupted")
			}
			check(t, "fill", u.Fill(ctx, nil))
			_, err := u.Compare(ctx)
			check(t, "compare", err)
			_, err = u.Finish(ctx)
			check(t, "finish", err)
			if left := p.leftovers(ctx); left != "" {
				t.Errorf("left on the primary: %s", left)
			}
		})
	}
}

// The successor's connections don't count as the standby. Without the standby, a commit waits, but
// what the upgrade itself does on the primary doesn't.
func TestSuccessor_AcknowledgesNoCommit(t *testing.T) {
	ctx := testContext(t)
	p := newPrimary(t, ctx)
	p.database(ctx, "shop", `CREATE TABLE a (n int PRIMARY KEY)`)
	u := p.successor(func(c *postgres.Config) { c.Settings = map[string]string{"log_statement": "all"} })
	check(t, "fill", u.Fill(ctx, nil))
	if log, err := os.ReadFile(filepath.Join(u.cfg.Node.StateDir, "upgrade", "postgres.log")); err != nil ||
		bytes.Contains(log, []byte("SCRAM-SHA-256$")) {
		t.Errorf("the log has passwords' verifiers, or can't be read: %v", err)
	}
	check(t, "no standby", p.DisconnectSolo(ctx))
	conn, err := p.Superuser(ctx, "shop", nil)
	check(t, "session", err)
	defer pgsession.CloseSession(conn)
	done := make(chan error, 1)
	go func() { done <- pgsession.Execute(ctx, conn, `INSERT INTO public.a VALUES (1)`) }()
	for n := ""; n != "1"; time.Sleep(10 * time.Millisecond) { // it is replicated anyway
		n = sql(t, ctx, u.server, "shop", `SELECT count(*) FROM public.a`)
	}
	select {
	case err := <-done:
		t.Errorf("committed without a standby: %v", err)
	case <-time.After(time.Second):
	}
	s, err := u.Status(ctx)
	if err != nil || len(s.Behind)+len(s.Lost) > 0 {
		t.Errorf("%+v, %v", s, err)
	}
	check(t, "abandon without a standby", u.Abandon(ctx))
	check(t, "the standby is back", p.ConnectSolo(ctx))
	check(t, "commit", <-done)
}

// An abandoned successor can't fill the primary's disk, and finds out when it returns.
func TestSuccessor_OrphanedSlotIsLimited(t *testing.T) {
	ctx := testContext(t)
	p := newPrimary(t, ctx, func(c *postgres.Config) {
		c.SlotKeep, c.Settings = "16MB", map[string]string{"wal_keep_size": "0", "max_wal_size": "32MB"}
	})
	p.database(ctx, "shop", `CREATE TABLE a (n int PRIMARY KEY, t text)`)
	u := p.successor()
	check(t, "fill", u.Fill(ctx, nil))
	check(t, "close", u.Close(ctx))
	for range 3 {
		sql(t, ctx, p.Server, "shop",
			`INSERT INTO public.a SELECT (SELECT coalesce(max(n), 0) FROM public.a) + g, repeat('x', 1000) `+
				`FROM generate_series(1, 20000) g`)
		sql(t, ctx, p.Server, "shop", `CHECKPOINT`)
	}
	s, err := u.Status(ctx)
	check(t, "status", err)
	if diff := cmp.Diff([]string{"shop"}, s.Lost); diff != "" {
		t.Error(diff)
	}
	if kept := sql(t, ctx, p.Server, "postgres",
		`SELECT coalesce(sum(size), 0) < 100e6 FROM pg_ls_waldir()`); kept != "t" {
		t.Error("WAL is retained without limit")
	}
	sql(t, ctx, p.Server, "shop",
		`VACUUM public.a`) // otherwise the first sessions that read the rows write more WAL than the slot may keep
	check(t, "fill again", u.Fill(ctx, nil))
	_, err = u.Compare(ctx)
	check(t, "compare", err)
	check(t, "clean", Clean(ctx, p.Superuser)) // as the primary's own node does
	if left := p.leftovers(ctx); left != "" {
		t.Errorf("left on the primary: %s", left)
	}
}

func TestCompare_DetectsDifference(t *testing.T) {
	ctx := testContext(t)
	p := newPrimary(t, ctx)
	p.database(ctx, "shop", `CREATE TABLE a (n int PRIMARY KEY, t text)`, `INSERT INTO a VALUES (1, 'x'), (2, 'y')`)
	u := p.successor()
	check(t, "fill", u.Fill(ctx, nil))
	writer, err := p.Superuser(ctx, "shop", nil)
	check(t, "session", err)
	defer pgsession.CloseSession(writer)
	on(t, ctx, writer, `BEGIN; INSERT INTO public.a VALUES (3, 'z'); SELECT pg_sleep(0.2)`) // long enough to count as busy
	// A busy machine takes longer to open the sessions.
	for limit := time.Second; ; limit *= 2 {
		short, cancel := context.WithTimeout(ctx, limit)
		_, err := u.Compare(short)
		cancel()
		if err != nil && strings.Contains(err.Error(), "in use by pid") {
			break
		}
		if err == nil || limit > 30*time.Second {
			t.Fatalf("compared in spite of an open transaction: %v", err)
		}
	}
	on(t, ctx, writer, `COMMIT`)
	c, err := u.Compare(ctx)
	if err != nil || c.Rows != 3 {
		t.Errorf("compared %+v, %v", c, err)
	}
	sql(t, ctx, u.server, "shop", `SET synchronous_commit = local; UPDATE public.a SET t = 'z' WHERE n = 2`)
	if _, err := u.Compare(ctx); !errors.Is(err, ErrDiffers) || !strings.Contains(err.Error(), "public.a") {
		t.Errorf("a changed row: %v", err)
	}
}
