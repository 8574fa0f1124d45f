package scrub_test

import (
	"errors"
	"testing"

	"kineshim/internal/damage"
	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/pgsession"
	"kineshim/testkit/testenv"
)

// slowCatalogs makes the list of a database's tables take forever, until it has the index migrated.
const slowCatalogs = `ALTER FUNCTION pg_catalog.pg_relation_filepath RENAME TO original_filepath;
	CREATE FUNCTION pg_catalog.pg_relation_filepath(regclass) RETURNS text LANGUAGE sql AS $$
		SELECT pg_sleep(3600) WHERE to_regclass('public.migrated') IS NULL;
		SELECT original_filepath($1) $$`

func TestScrub_YieldsToMigrations(t *testing.T) {
	ctx := Context(t)
	a, _ := filledPair(t, ctx)
	a.In(ctx, shop.Database, slowCatalogs)
	application := a.Session(ctx, shop.Database)

	// Between two reads, the scrub holds no lock.
	lockAll := func(string, uint64, uint64) {
		if err := pgsession.Execute(ctx, application, `BEGIN; LOCK small, large NOWAIT; COMMIT`); err != nil {
			t.Errorf("lock the tables during the scrub: %v", err)
		}
	}
	migration := a.Session(ctx, shop.Database)
	reported := make(chan damage.Report, 1)
	go func() { reported <- a.Scrub(ctx, damage.Request{Covers: damage.OtherDatabases, Progress: lockAll}) }()
	testenv.Eventually(t, "the slow query", func() error {
		if a.Value(ctx, `SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'`) == "0" {
			return errors.New("it has not begun")
		}
		return nil
	})

	// A migration that keeps waiting fails before the scrub's statement_timeout.
	Check(t, "limit", pgsession.Execute(ctx, migration, `SET lock_timeout = '20s'`))
	Check(t, "migrate", pgsession.Execute(ctx, migration, `CREATE INDEX CONCURRENTLY migrated ON small (id)`))
	if r := <-reported; len(r.Found) > 0 || r.OwnErr != nil || r.OthersErr != nil {
		t.Errorf("Scrub() = %+v; want it to pass", r)
	}
}
