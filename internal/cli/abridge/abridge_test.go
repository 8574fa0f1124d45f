package abridge

import (
	"slices"
	"strings"
	"testing"
)

func TestList_CountsAllThatIsLeftOut(t *testing.T) {
	all := strings.Fields("a b c d e f")
	for limit, want := range map[int]string{6: "a b c d e f", 5: "a b c d and 2 more", 1: "and 6 more"} {
		if got := strings.Join(List(all, limit), " "); got != want {
			t.Errorf("List(%d) = %q, want %q", limit, got, want)
		}
	}

	if twice, once := List(List(all, 5), 3), List(all, 3); !slices.Equal(twice, once) {
		t.Errorf("abridged twice = %q, want %q", twice, once)
	}
	if got := strings.Join(all, ""); got != "abcdef" {
		t.Errorf("the argument has become %q", got)
	}
}
