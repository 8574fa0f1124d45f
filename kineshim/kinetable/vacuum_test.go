package kinetable

import (
	"slices"
	"testing"
)

func TestVacuum_ReplacesOnlyFormerDefaults(t *testing.T) {
	pg, database := testDatabase(t)
	owner := plainSession(t, pg, database)
	oldTable(t, owner, "BIGSERIAL", "BIGINT", "text")
	run(t, owner, `ALTER TABLE kine SET (autovacuum_vacuum_insert_threshold = 50000,
		toast.autovacuum_vacuum_insert_threshold = 50000, autovacuum_analyze_threshold = 77)`)
	if err := openStore(t, pg, database).Vacuum(t.Context()); err != nil {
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
