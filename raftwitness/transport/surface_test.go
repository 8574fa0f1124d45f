package transport

import (
	"testing"

	"kineshim/testkit/surface"
)

// Voters of different versions talk to each other.
func TestReleasesAreKept(t *testing.T) {
	surface.Check(t, "raft hello", surface.JSON[hello](""))
	surface.Check(t, "raft reply", surface.JSON[Reply](""))
}
