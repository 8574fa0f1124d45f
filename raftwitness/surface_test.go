package raftwitness

import (
	"testing"

	"kineshim/internal/record"
	"kineshim/testkit/surface"
)

// Voters of different versions talk to each other, and a later version opens what an earlier one
// has stored.
func TestReleasesAreKept(t *testing.T) {
	surface.Stored.Check(t, "raft log entry", surface.JSON[record.Command](""))
	surface.Stored.Check(t, "raft snapshot", surface.JSON[applied](""))
}
