package surface

import (
	"slices"
	"strings"
	"testing"

	"kineshim/internal/process/pgenv"
)

// Inherited returns which of the service's variables reach a user's program. run must start that
// program, and return what env prints in it.
func Inherited(t *testing.T, run func() string) (items []string) {
	t.Helper()
	const value = "inherited"
	names := []string{"AWS_PROFILE", "PGHOST", "PGPASSWORD", "PGSERVICE", "PGSSLMODE"}
	for _, name := range names {
		t.Setenv(name, value)
	}
	pgenv.Hide() // as kineshim does when it starts

	received := strings.Split(run(), "\n")
	for _, name := range names {
		if slices.Contains(received, name+"="+value) {
			items = append(items, "inherited environment "+name)
		}
	}
	return items
}
