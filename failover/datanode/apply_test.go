package datanode_test

import (
	"testing"
	"time"

	"kineshim/failover/datanode"
	"kineshim/failover/datanode/nodetest"
	"kineshim/failover/state"
	"kineshim/internal/damage"
	"kineshim/internal/record/recordtest"
)

// unstored is a PostgreSQL that stores no findings.
type unstored struct{ datanode.Postgres }

func (unstored) MarkDamaged(damage.Verdict) error { return nil }

func TestApply_DiscardsResultsFromBeforeAStartOrAPromotion(t *testing.T) {
	for name, c := range map[string]struct {
		event func(*state.State, time.Time)
		want  bool
	}{
		"nothing":                 {func(*state.State, time.Time) {}, true},
		"a new upstream":          {func(s *state.State, now time.Time) { s.UpstreamChanged(state.Following, now) }, true},
		"an exit":                 {(*state.State).PostgresExited, false},
		"a restart":               {(*state.State).PostgresStarted, false},
		"a promotion in progress": {func(s *state.State, _ time.Time) { s.PromotionBegins() }, false},
		"a promotion":             {func(s *state.State, _ time.Time) { s.Promoted(2, 3, 100) }, false},
	} {
		f := nodetest.New("b", recordtest.Paired())
		f.Postgres = unstored{f.Postgres}
		f.Update((*state.State).PostgresStarted)

		token := f.Token()
		f.Update(c.event)
		f.Apply(token, func(s *state.State, _ time.Time) { s.Run.Table.Checked = true })
		f.ApplyDamage(token, damage.Finding{Scope: damage.Keys, What: "a wrong digest"})

		applied, recorded := f.S.Run.Table.Checked, len(f.S.Postgres.Data.Damage) > 0
		if applied != c.want || recorded != c.want {
			t.Errorf("after %s: result applied = %v, finding recorded = %v; want %v", name, applied, recorded, c.want)
		}
	}
}
