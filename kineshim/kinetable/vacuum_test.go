package kinetable

import (
	"slices"
	"strings"
	"testing"

	"kineshim/internal/walpace"
)

func TestVacuum_ReplacesOnlyFormerDefaults(t *testing.T) {
	pg, database := testDatabase(t)
	owner := plainSession(t, pg, database)
	oldTable(t, owner, "BIGSERIAL", "BIGINT", "text")
	run(t, owner, `ALTER TABLE kine SET (autovacuum_vacuum_insert_threshold = 50000,
		toast.autovacuum_vacuum_insert_threshold = 50000, autovacuum_analyze_threshold = 77)`)
	if err := openStore(t, pg, database).Vacuum(t.Context(), fullSpeed); err != nil {
		t.Fatal(err)
	}
	got := one[[]string](t, owner, `SELECT array_agg(c.relkind::text || ' ' || option)
		FROM pg_class k, pg_class c, unnest(c.reloptions) AS option
		WHERE k.oid = 'kine'::regclass AND c.oid IN (k.oid, k.reltoastrelid)`)
	for _, want := range []string{
		"r autovacuum_vacuum_insert_threshold=500000", "t autovacuum_vacuum_insert_threshold=500000",
		"r autovacuum_analyze_threshold=77",
	} {
		if !slices.Contains(got, want) {
			t.Errorf("no %s in %q", want, got)
		}
	}
}

// fullSpeed is the pace of these tests, which have no standby.
var fullSpeed = walpace.Fixed(walpace.Fastest)

func TestVacuum_HasThePacesRate(t *testing.T) {
	pg, database := testDatabase(t)
	run(t, plainSession(t, pg, database), "ALTER DATABASE "+database+" SET vacuum_cost_page_dirty = 50")

	err := openStore(t, pg, database).vacuumAt(walpace.Fixed(8))(t.Context(), `DO $$ BEGIN RAISE '% % %',
		current_setting('vacuum_cost_page_dirty'), current_setting('vacuum_cost_limit'),
		current_setting('vacuum_cost_delay'); END $$`)
	if want := "200 200 1ms"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("the session reports %v; want %s, which is a page for each millisecond", err, want)
	}
}
