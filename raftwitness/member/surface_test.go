package member

import (
	"testing"

	"kineshim/testkit/surface"
)

// A later version reads the files of an earlier one.
func TestReleasesAreKept(t *testing.T) {
	surface.Check(t, "raft identity.json", surface.JSON[Identity](""))
	surface.Check(t, "raft enrolment", surface.JSON[Enrolment](""))
}
