package doctor

import (
	"context"
	"testing"

	"kineshim/cmd/shimctl/doctor/doctortest"
	"kineshim/failover/postgres"
	"kineshim/failover/postgres/pgexec"
)

// upgradedPostgres runs on a machine whose packages have been upgraded.
type upgradedPostgres struct {
	fakePostgres
	stale []postgres.StaleCollation
}

func (p upgradedPostgres) StaleCollations(context.Context, string, string, int) ([]postgres.StaleCollation, error) {
	return p.stale, nil
}

func TestSystemUpgrades_ReportsPendingSteps(t *testing.T) {
	const fits, user, unknown = "ok PostgreSQL 16", "ok PostgreSQL runs as kineshim", "ok it must be 16 too"
	found := fakePostgres{found: pgexec.Programs{Major: 16}}
	titles := postgres.StaleCollation{Database: "shop", Name: `"de-x-icu"`, Made: "153.14",
		Here: "153.121", Indexes: []string{"public.by_title"}}
	for name, c := range map[string]struct {
		pg   upgradedPostgres
		want []string
	}{
		"nothing": {upgradedPostgres{fakePostgres: found}, []string{fits, user, unknown}},
		"indexes": {upgradedPostgres{fakePostgres: found, stale: []postgres.StaleCollation{titles}},
			[]string{fits, user, "warn shop: built with version 153.14, but this machine has version 153.121 // " +
				"REINDEX INDEX CONCURRENTLY public.by_title;\n  ALTER COLLATION \"de-x-icu\" REFRESH VERSION;", unknown}},
	} {
		t.Run(name, func(t *testing.T) {
			doctortest.Expect(t, newNode(t).checkPostgres(t.Context(), c.pg, doctortest.Files{}, fakeUsers{kineshim}), c.want...)
		})
	}
}
