package pgupgrade

import (
	"strings"
	"testing"
	"time"

	"kineshim/postgres"
	"kineshim/postgres/pgserver"
	"kineshim/postgres/pgsession"
)

// The locks are those of a frozen standby: Compare's, as older versions take it, and pg_dump's.
func TestTerminateBlockers_ReleasesOnlyLocksThatBlockWrites(t *testing.T) {
	ctx := testContext(t)
	p := newPrimary(t, ctx)
	p.database(ctx, "shop", `CREATE TABLE compared (n int)`, `CREATE TABLE dumped (n int)`,
		`CREATE TABLE unused (n int)`)
	sql(t, ctx, p.Server, postgres.Database, `CREATE TABLE public.ours (n int)`)
	u := p.successor()
	block := func(database, lock, statement string) <-chan error {
		holder, err := session(ctx, u.onSource, database)
		check(t, "session", err)
		t.Cleanup(func() { pgsession.CloseSession(holder) })
		on(t, ctx, holder, "BEGIN; LOCK public."+lock+" MODE")

		conn, err := p.Superuser(ctx, database, nil)
		check(t, "session", err)
		done := make(chan error, 1)
		go func() {
			defer pgsession.CloseSession(conn)
			done <- pgsession.Execute(ctx, conn, statement)
		}()
		return done
	}

	migration := block("shop", "dumped IN ACCESS SHARE", `TRUNCATE public.dumped`)
	check(t, "read", <-block("shop", "unused IN SHARE", `TABLE public.unused`))
	began := time.Now()
	write := block("shop", "compared IN SHARE", `INSERT INTO public.compared VALUES (1)`)
	ours := block(postgres.Database, "ours IN ACCESS SHARE", `TRUNCATE public.ours`)
	for len(write) == 0 || len(ours) == 0 {
		_, err := TerminateBlockers(ctx, p.Superuser)
		check(t, "terminate blockers", err)
		time.Sleep(200 * time.Millisecond)
	}
	check(t, "write", <-write)
	check(t, "statement in our database", <-ours)
	if waited := time.Since(began); waited < blockLimit {
		t.Errorf("the sessions were terminated after %v, before the limit", waited)
	}

	if n, err := TerminateSessions(ctx, p.Superuser); n != 2 || err != nil {
		t.Errorf("%d sessions were left, want the idle one, and the one that the migration waits for: %v", n, err)
	}
	check(t, "migration", <-migration)
}

// The copy's own server runs with other settings and programs than the node's will.
func TestRehearse_FailsIfTheNodeCannotStartTheCopy(t *testing.T) {
	ctx := testContext(t)
	p := newPrimary(t, ctx)
	u := p.successor()
	check(t, "fill", u.Fill(ctx, nil))
	node := u.cfg.Node
	node.BinDir, node.Settings = u.cfg.BinDir, map[string]string{"shared_preload_libraries": "not_in_this_version"}
	var err error
	u.cfg.Adopter, err = pgserver.New(node)
	check(t, "the node's server", err)
	defer closeServer(t, u.cfg.Adopter)
	if err := u.Rehearse(ctx); err == nil || !strings.Contains(err.Error(), "not_in_this_version") {
		t.Errorf("got %v, want an error that names the library", err)
	}
}
