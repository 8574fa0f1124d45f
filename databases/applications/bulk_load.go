package applications

import (
	"fmt"
	"slices"

	"kineshim/internal/config"
	"kineshim/internal/config/configcheck"
	"kineshim/postgres"
)

// CheckBulkLoad refuses allow_bulk_load if PostgreSQL is too old for it. major is 0 if it is unknown.
func CheckBulkLoad(databases []config.Application, major int) (all configcheck.Problems) {
	for i, d := range databases {
		if d.AllowBulkLoad && major != 0 {
			all.Add(fmt.Sprintf("applications.databases.%d.allow_bulk_load", i), postgres.CheckBulkLoad(major))
		}
	}
	return all
}

// mayBulkLoad reports whether one of a user's databases allows bulk loads. PostgreSQL can't limit that
// privilege to one of them.
func mayBulkLoad(databases []config.Application, user string) bool {
	return slices.ContainsFunc(databases, func(d config.Application) bool { return d.User == user && d.AllowBulkLoad })
}
