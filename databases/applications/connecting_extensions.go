package applications

import (
	"fmt"
	"slices"

	"kineshim/internal/config"
	"kineshim/internal/config/configcheck"
	"kineshim/postgres"
)

// ConnectingExtensions let an application open connections from the server itself. Those can reach
// PostgreSQL's socket, and so bypass the relay.
var ConnectingExtensions = []string{"dblink", "postgres_fdw"}

// CheckAddedExtensions refuses to add ConnectingExtensions to a database. One that is listed, or that
// installed finds in the database, passes: the database's dumps need it.
func CheckAddedExtensions(
	before, after []config.Application, installed func(database string) []string,
) (all configcheck.Problems) {
	listed := map[string][]string{}
	for _, d := range before {
		for _, entry := range d.Extensions {
			name, _ := postgres.SplitExtension(entry)
			listed[d.Name] = append(listed[d.Name], name)
		}
	}

	for i, d := range after {
		for _, entry := range d.Extensions {
			name, _ := postgres.SplitExtension(entry)
			added := slices.Contains(ConnectingExtensions, name) && !slices.Contains(listed[d.Name], name)
			if added && !slices.Contains(installed(d.Name), name) {
				all.Add(fmt.Sprintf("applications.databases.%d", i), fmt.Errorf("the extension %s is not supported: "+
					"it would let the application connect to PostgreSQL's private socket. "+
					"Have the application connect to the other database itself", name))
			}
		}
	}
	return all
}
