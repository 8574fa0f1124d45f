package observe

import (
	"context"
	"errors"
	"time"

	"kineshim/failover/datanode"
	"kineshim/failover/state"
	"kineshim/internal/damage"
	pgscrub "kineshim/postgres/scrub"
)

var errTableNotFound = errors.New("the table of keys was not found")

// repairCatalogs removes wrong marks from the catalogs' indexes, if a symptom has requested that.
func repairCatalogs(ctx context.Context, n *datanode.Node) {
	before := n.State()
	if !before.CatalogRepairDue(n.Now()) {
		return
	}

	ctx, cancel := cancelWhen(ctx, n, (*state.State).CatalogRepairMustStop)
	defer cancel()
	err := datanode.WithTimeout(ctx, state.CatalogRepairTimeout, n.Postgres.RepairCatalogs)
	n.LogFailure(ctx, "repair the catalogs' indexes", err)

	n.Apply(before.Token(), func(s *state.State, now time.Time) { s.Primary.Catalogs.End(err, now) })
}

// deferLookupFailures removes the new findings from a scrub's report that marks in the catalogs'
// indexes may explain. It reports whether the scrub must be repeated after the repair of those
// indexes.
func deferLookupFailures(n *datanode.Node, report *damage.Report) (repeat bool) {
	known := n.State().Postgres.Data.Damage
	lookups := report.Found.Without(known...).Where(func(f damage.Finding) bool {
		return f.Scope > damage.Applications && pgscrub.RestsOnQuery(f)
	})
	others := report.Found.Without(lookups...)

	var symptom error
	switch {
	case others.Scope() > damage.Applications: // the copy is damaged, whatever the repair finds
		return false
	case len(lookups) > 0:
		symptom = lookups.Worst()
	case damage.IsRefusal(report.OwnErr), damage.IsInternalError(report.OwnErr):
		symptom = report.OwnErr
	case damage.IsRefusal(report.OthersErr): // a login to any database reads the shared catalogs
		symptom = report.OthersErr
	}
	if symptom == nil || !n.SuspectCatalogs(symptom) {
		return false
	}

	report.Found = others
	n.Update(func(s *state.State, now time.Time) { s.Suspect(now) })
	return true
}
