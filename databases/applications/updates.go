package applications

import (
	"slices"
	"strings"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/postgres"
)

// extensionUpdates are those that this server has the packages for.
type extensionUpdates struct {
	// available has the form of healthcode.Updates.
	available []string
	// incomplete means that a database couldn't be inspected.
	incomplete bool
}

// add adds a database's updates, except for those that the settings would refuse.
func (u *extensionUpdates) add(database string, has contents) {
	u.incomplete = u.incomplete || !has.updatesKnown

	for _, entry := range has.updates {
		list := []string{entry}
		accepted := postgres.ValidateExtensions(list) == nil && checkSupported(list) == nil
		if accepted && len(u.available) < health.MaxItems {
			u.available = append(u.available, database+"/"+entry)
		}
	}
}

// UpdateCondition returns the result of the check ExtensionOutdated. It doesn't block.
func (p *Packages) UpdateCondition(otherServer health.Report) health.Condition {
	own := p.updates.Load()
	if own == nil {
		return health.Unsure(healthcode.ExtensionOutdated, "", nil)
	}

	c := own.compare(otherServer.Get(healthcode.ExtensionOutdated, ""))
	c = c.With(healthcode.Updates, own.available)
	return c
}

// compare names only the updates that the other server has too. After any other update, a failover
// would run the new definitions with the old library.
func (u *extensionUpdates) compare(other health.Condition) health.Condition {
	shared := map[string][]string{}
	for _, update := range u.available {
		if slices.Contains(other.Get(healthcode.Updates), update) {
			database, entry, _ := strings.Cut(update, "/")
			shared[database] = append(shared[database], entry)
		}
	}

	otherHasReported := other.Status == health.OK || len(other.Get(healthcode.Updates)) > 0
	awaitsOther := len(u.available) > 0 && !otherHasReported
	if len(shared) == 0 && (u.incomplete || awaitsOther) {
		return health.Unsure(healthcode.ExtensionOutdated, "", nil)
	}

	if len(shared) == 0 {
		return health.Pass(healthcode.ExtensionOutdated, "")
	}
	return health.Fail(healthcode.ExtensionOutdated, "", observed.ExtensionUpdates{ByDatabase: shared})
}
