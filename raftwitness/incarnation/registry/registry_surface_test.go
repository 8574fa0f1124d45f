package registry

import (
	"testing"

	"kineshim/testkit/surface"
)

// A later version opens what an earlier one has stored.
func TestReleasesAreKept(t *testing.T) {
	surface.Stored.Check(t, "raft lives.json", surface.JSON[contents](""))
}
