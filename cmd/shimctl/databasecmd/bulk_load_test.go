package databasecmd

import (
	"strings"
	"testing"

	"kineshim/cmd/shimctl/internal/exitcode"
)

// fakeDatabases ignores the field, as a primary of 0.7.0 does.
func TestCreate_FailsIfThePrimaryIgnoresBulkLoads(t *testing.T) {
	r := (&fakeDatabases{password: "secret"}).run(t, "", "create shop --allow-bulk-load")
	if r.Code == exitcode.OK || !strings.Contains(r.Stderr, "upgrade kineshim") {
		t.Errorf("got %+v, want an error that asks for an upgrade", r)
	}
}
