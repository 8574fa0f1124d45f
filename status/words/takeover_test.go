package words

import (
	"slices"
	"testing"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
)

func TestMissingImages_ListsLimitedNumber(t *testing.T) {
	all := []string{"a", "b", "c", "d", "e", "f", "g"}
	for missing, listed := range map[int][]string{1: {"a"}, len(all): {"a", "b", "c", "d", "and 3 more"}} {
		got := SayOne(health.Fail(healthcode.ImageMissing, "node1", observed.MissingImages{Lines: all[:missing]}))
		if !slices.Equal(got.Details, listed) {
			t.Errorf("with %d missing, the details are %q, want %q", missing, got.Details, listed)
		}
	}
}
