// Package pgenv removes PostgreSQL's variables from the environment. The driver reads them whenever it parses a
// connection string, and has no option to ignore them.
package pgenv

import (
	"os"
	"slices"
	"strings"
)

// Clear unsets all PG* variables except the given ones, for this process and its children.
func Clear(except ...string) {
	for _, assignment := range os.Environ() {
		name, _, _ := strings.Cut(assignment, "=")
		if strings.HasPrefix(name, "PG") && !slices.Contains(except, name) {
			os.Unsetenv(name) // it can't fail on Linux
		}
	}
}
