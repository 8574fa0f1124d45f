package scrub_test

import (
	"reflect"
	"testing"

	"kineshim/internal/damage"
	"kineshim/postgres"
	. "kineshim/postgres/pgfixture"
)

// A recovery conflict can terminate a session between two statements, which is when Progress is called.
func TestScrub_ReconnectsAfterIdleSessionIsTerminated(t *testing.T) {
	ctx := Context(t)
	_, b := Pair(t, ctx)
	// These match the control session, and the session that reads our own tables.
	pending := []string{"datname = 'postgres'", "datname = '" + postgres.Database + "' AND query LIKE '%ctid%'"}
	r := b.Scrub(ctx, damage.Request{Progress: func(string, uint64, uint64) {
		if len(pending) > 0 && b.ValueIn(ctx, "postgres", `SELECT count(pg_terminate_backend(pid, 10000))
			FROM pg_stat_activity WHERE application_name = 'kineshim_scrub' AND `+pending[0]) != "0" {
			pending = pending[1:]
		}
	}})
	if len(pending) > 0 || !reflect.DeepEqual(r, damage.Report{}) {
		t.Errorf("sessions not terminated: %q; report: %+v", pending, r)
	}
}
