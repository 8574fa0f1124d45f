package transport

import (
	"testing"

	"kineshim/testkit/surface"
)

// Voters of different versions talk to each other.
func TestReleasesAreKept(t *testing.T) {
	surface.Wire.Check(t, "raft hello", surface.JSON[hello](""))
	surface.Wire.Check(t, "raft reply", surface.JSON[Reply](""))
}
