package applications

import (
	"strings"
	"testing"

	"kineshim/internal/config"
)

func TestCheckAddedExtensions(t *testing.T) {
	for name, c := range map[string]struct {
		before, after, installed string
		refused                  bool
	}{
		"harmless":           {after: "vector"},
		"dblink":             {after: "cube dblink", refused: true},
		"with a version":     {after: "postgres_fdw@1.1", refused: true},
		"the other one":      {before: "dblink", after: "dblink postgres_fdw", installed: "dblink", refused: true},
		"kept":               {before: "dblink", after: "dblink vector"},
		"updated":            {before: "postgres_fdw@1.0", after: "postgres_fdw@1.1"},
		"removed":            {before: "dblink"},
		"listed again later": {after: "dblink", installed: "dblink"},
	} {
		entries := func(extensions string) []config.Application {
			return []config.Application{
				{Name: "old", Extensions: ConnectingExtensions}, {Name: "shop", Extensions: strings.Fields(extensions)},
			}
		}
		installed := func(string) []string { return strings.Fields(c.installed) }
		if got := CheckAddedExtensions(entries(c.before), entries(c.after), installed); got.Failed() != c.refused {
			t.Errorf("%s: CheckAddedExtensions() = %v; want refused: %v", name, got, c.refused)
		}
	}
}
