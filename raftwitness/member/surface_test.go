package member

import (
	"testing"

	"kineshim/testkit/surface"
)

// A later version reads the files of an earlier one.
func TestReleasesAreKept(t *testing.T) {
	surface.Stored.Check(t, "raft identity.json", surface.JSON[Identity](""))
	surface.Stored.Check(t, "raft enrolment", surface.JSON[Enrolment](""))
}
