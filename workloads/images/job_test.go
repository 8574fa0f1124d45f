package images

import (
	"slices"
	"testing"
)

func TestCondition_ListsLimitedNumberOfMissingImages(t *testing.T) {
	all := []string{"a", "b", "c", "d", "e", "f", "g"}
	for missing, listed := range map[int][]string{1: {"a"}, len(all): {"a", "b", "c", "d", "and 3 more"}} {
		got := condition("node1", all[:missing], nil)
		if !got.Fails() || !slices.Equal(got.Details, listed) {
			t.Errorf("condition(%d missing) = %+v, want a failure that lists %v", missing, got, listed)
		}
	}
}
