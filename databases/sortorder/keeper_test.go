package sortorder

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kineshim/internal/fsutil"
	"kineshim/internal/health"
	"kineshim/internal/health/observed"
	"kineshim/postgres"
	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/pgsession"
	"kineshim/testkit/testenv"
)

func TestMain(m *testing.M) { Main(m) }

var (
	shop = postgres.Application{Database: "shop", User: "shop", Connections: 1}
	wiki = postgres.Application{Database: "wiki", User: "wiki", Connections: 1}
)

func withApplications(c *postgres.Config) { c.Applications = []postgres.Application{shop, wiki} }

// A build of the second index waits while a session has the advisory lock 1.
const schema = `SET ROLE shop; CREATE COLLATION letters (provider = icu, locale = 'de');
	CREATE FUNCTION pause(text) RETURNS text IMMUTABLE LANGUAGE plpgsql
		AS 'BEGIN PERFORM pg_advisory_xact_lock_shared(1); RETURN $1; END';
	CREATE TABLE names (name text COLLATE letters PRIMARY KEY, id serial UNIQUE);
	INSERT INTO names SELECT l || n FROM unnest('{a,ä,b,z}'::text[]) l, generate_series(1, 200) n;
	CREATE INDEX paused ON names (pause(name))`

// server is a node with a Keeper.
type server struct {
	*Node
	*Keeper
	ctx         context.Context
	epoch       atomic.Uint64
	disconnects atomic.Int32
	// otherIntact makes the other server serve without outdated indexes.
	otherIntact bool
	stop        func()
}

func (s *server) start() {
	s.Keeper = New(Config{
		Node: "node1", Postgres: s.Server, Epoch: s.epoch.Load, Log: s.Node.Config.Log,
		Databases:   func() []string { return []string{"shop", "wiki"} },
		OtherServer: func() (serving, outdated bool) { return s.otherIntact, false },
		Disconnect:  func(string) { s.disconnects.Add(1) },
	})
	s.retryAfter, s.maxRetryPause = 100*time.Millisecond, time.Second

	ctx, cancel := context.WithCancel(s.ctx)
	var running sync.WaitGroup
	running.Go(func() { _ = s.Keeper.Run(ctx) })
	s.stop = func() { cancel(); running.Wait() }
	s.T.Cleanup(s.stop)
}

// asPrimary creates the databases on the primary of epoch 1. The Keeper isn't started.
func asPrimary(t *testing.T, ctx context.Context, n *Node) *server {
	for _, a := range n.Config.Applications {
		Check(t, "create "+a.Database, n.EnsureApplication(ctx, a, "long password"))
	}
	n.In(ctx, "shop", schema)

	s := &server{Node: n, ctx: ctx}
	s.epoch.Store(1)
	return s
}

func newPrimary(t *testing.T) *server {
	ctx := Context(t)
	n := NewNode(t, testenv.Port(t), 1, withApplications).WithData(ctx)
	n.StartPrimary(ctx, 1)
	return asPrimary(t, ctx, n)
}

// changeOrder does to the collation what an OS upgrade can: Swedish sorts ä after z.
func (s *server) changeOrder() {
	column := s.Value(s.ctx, `SELECT attname FROM pg_attribute WHERE attrelid = 'pg_collation'::regclass
		AND attname IN ('colllocale', 'colliculocale', 'collcollate') ORDER BY attname DESC LIMIT 1`)
	s.In(s.ctx, "shop", `UPDATE pg_collation SET collversion = '1.0', `+column+` = 'sv' WHERE collname = 'letters'`)
	if s.column(column) != "sv" || s.Amcheck(s.ctx, "shop") == nil {
		s.T.Fatal("the indexes still match the sort order")
	}
}

func (s *server) column(name string) string {
	return s.ValueIn(s.ctx, "shop", `SELECT `+name+` FROM pg_collation WHERE collname = 'letters'`)
}

// pauseBuilds lasts until resume is called.
func (s *server) pauseBuilds() (resume func()) {
	conn := s.Session(s.ctx, "shop")
	Check(s.T, "lock", pgsession.Execute(s.ctx, conn, `SELECT pg_advisory_lock(1)`))
	return func() { pgsession.CloseSession(conn) }
}

func (s *server) awaitStamp() {
	s.T.Helper()
	testenv.Until(s.T, "the primary's stamp", func() bool {
		stamp := s.ValueIn(s.ctx, "postgres", `SELECT obj_description('pg_collation'::regclass)`)
		return stamp == fmt.Sprint(s.epoch.Load())
	})
}

// runOnce lets a Keeper serve the current epoch.
func (s *server) runOnce() {
	s.start()
	s.awaitStamp()
	s.stop()
}

// awaitFailure waits for a database in a stage, whose parameters have these parts.
func (s *server) awaitFailure(stage observed.ReindexStage, parts ...string) {
	s.T.Helper()
	testenv.Until(s.T, fmt.Sprintf("a failure in stage %d with %q", stage, parts), func() bool {
		outdated, _ := s.Condition().Params.(observed.OutdatedIndexes)
		return slices.ContainsFunc(outdated.Databases, func(d observed.Reindexing) bool {
			isMissing := func(part string) bool { return !strings.Contains(fmt.Sprintf("%+v", d), part) }
			return d.Stage == stage && !slices.ContainsFunc(parts, isMissing)
		})
	})
}

func (s *server) awaitPass() {
	s.T.Helper()
	testenv.Until(s.T, "the check passes", func() bool { return s.Condition().Status == health.OK })
}

func (s *server) awaitRebuilt() {
	s.T.Helper()
	s.awaitPass()
	s.requireAdmits("shop", true)
	Check(s.T, "the rebuilt indexes", s.Amcheck(s.ctx, "shop"))
}

// requireAdmits waits for the database's search, which may take longer than Admit does.
func (s *server) requireAdmits(database string, want bool) {
	s.T.Helper()
	err := errNotSearched
	for err == errNotSearched && s.ctx.Err() == nil {
		err = s.Admit(s.ctx, database)
	}
	if (err == nil) != want {
		s.T.Fatalf("Admit(%s) = %v; want it admitted: %t", database, err, want)
	}
}

func TestKeeper_RebuildsBeforeItAdmitsSessions(t *testing.T) {
	s := newPrimary(t)
	s.runOnce()
	s.changeOrder()
	const unaffected = `SELECT pg_relation_filenode('public.names_id_key')`
	before := s.ValueIn(s.ctx, "shop", unaffected)
	resume := s.pauseBuilds()

	s.start()
	s.requireAdmits("shop", false)
	s.requireAdmits("wiki", true)
	s.awaitFailure(observed.ReindexWhileRefusing, "index 2 of 2")
	if got := s.disconnects.Load(); got != 1 {
		t.Errorf("%d disconnections; want one", got)
	}

	// The indexes now have two orders, so they must not match the previous libraries either.
	s.stop()
	if got := s.column("collversion"); got == "1.0" || got == s.column("pg_collation_actual_version(oid)") {
		t.Errorf("an interrupted rebuild has left the version %s", got)
	}
	s.start()
	s.requireAdmits("shop", false)

	resume()
	s.awaitRebuilt()
	if after := s.ValueIn(s.ctx, "shop", unaffected); after != before {
		t.Error("an index on a number was rebuilt")
	}
}

func TestKeeper_AfterAReleaseThatDoesNotRebuild(t *testing.T) {
	s := newPrimary(t)
	s.changeOrder()
	resume := s.pauseBuilds()

	// The second start finds a stamp, as in the rest of a rolling upgrade.
	for range 2 {
		s.start()
		s.requireAdmits("shop", true)
		s.awaitFailure(observed.ReindexWhileServing, "index ")
		s.awaitStamp()
		s.stop()
	}
	s.start()
	resume()
	s.awaitRebuilt()
	if n := s.disconnects.Load(); n > 0 {
		t.Errorf("sessions were closed %d times", n)
	}
}

func TestKeeper_UpgradedTogetherWithTheLibraries(t *testing.T) {
	s := newPrimary(t)
	s.changeOrder()
	s.pauseBuilds()

	s.otherIntact = true
	s.start()
	s.requireAdmits("shop", false)
}

func TestKeeper_DuplicateKeysAdmitSessionsWithAnAlarm(t *testing.T) {
	s := newPrimary(t)
	s.runOnce()
	s.changeOrder()
	s.In(s.ctx, "shop", `INSERT INTO public.names SELECT name FROM public.names ON CONFLICT DO NOTHING`)

	for range 2 {
		s.start()
		s.awaitFailure(observed.ReindexFailed, "names_pkey", "#a-table-has-duplicate-keys")
		s.requireAdmits("shop", true)
		s.stop()
	}
	if n := s.disconnects.Load(); n != 1 {
		t.Errorf("sessions were closed %d times; want only for the first attempt", n)
	}

	// This is the manual's search for duplicates.
	s.In(s.ctx, "shop", `SET enable_indexscan = off; SET enable_bitmapscan = off; DELETE FROM public.names
		WHERE id > 800 AND name IN (SELECT name FROM public.names GROUP BY name HAVING count(*) > 1)`)
	s.start()
	s.awaitRebuilt()
}

func TestKeeper_FullDiskAdmitsSessionsWithAnAlarm(t *testing.T) {
	s := newPrimary(t)
	s.runOnce()
	s.changeOrder()
	var freeBytes atomic.Int64
	s.Dir.Space = func(string) (fsutil.Usage, error) { return fsutil.Usage{Free: freeBytes.Load()}, nil }

	s.start()
	s.awaitFailure(observed.ReindexFailed, "NoSpace:true")
	s.requireAdmits("shop", true)

	freeBytes.Store(1 << 30)
	s.awaitRebuilt()
}

func TestKeeper_UnusedCollationNeedsNoRebuild(t *testing.T) {
	s := newPrimary(t)
	s.runOnce()
	s.In(s.ctx, "wiki", `UPDATE pg_collation SET collversion = '1.0' WHERE collname = 'de-x-icu'`)
	s.start()
	s.requireAdmits("wiki", true)
	s.stop()

	s.In(s.ctx, "wiki", `CREATE TABLE public.pages (title text COLLATE "de-x-icu" PRIMARY KEY)`)
	s.start()
	s.awaitPass()
	if n := s.disconnects.Load(); n > 0 {
		t.Error("an index that this machine has sorted counts as outdated")
	}
}

func TestKeeper_FailoverUsesTheStandbysSearch(t *testing.T) {
	ctx := Context(t)
	primary, standby := Pair(t, ctx, withApplications)
	a, b := asPrimary(t, ctx, primary), &server{Node: standby, ctx: ctx}

	// Without a running Keeper, only an earlier search can admit a session.
	searchAsStandby := func(await func()) {
		a.In(ctx, "postgres", "CHECKPOINT")
		b.AwaitReplayed(ctx, a.MustObserve(ctx).FlushLSN)
		b.start()
		await()
		b.stop()
	}
	wouldAdmit := func(database string, epoch uint64) bool {
		return b.refusal(database, period{b.Process.Last(), epoch}) == nil
	}

	searchAsStandby(b.awaitPass)
	if wouldAdmit("shop", 2) {
		t.Error("a search counts although the primary has yet to record its versions")
	}

	a.runOnce()
	a.changeOrder()
	searchAsStandby(func() {
		b.awaitFailure(observed.ReindexAfterTakeover)
		testenv.Until(t, "the search in wiki counts", func() bool { return wouldAdmit("wiki", 2) })
	})
	if wouldAdmit("shop", 2) {
		t.Error("the standby would admit sessions to outdated indexes")
	}
	if wouldAdmit("wiki", 3) || b.refusal("wiki", period{nil, 2}) == nil {
		t.Error("a search counts after another primary's epoch, or after a restart of PostgreSQL")
	}

	b.TakeOver(ctx, primary, 2)
	b.epoch.Store(2)
	Check(t, "admit without a search", b.Admit(ctx, "wiki"))
	b.start()
	b.awaitRebuilt()
}
