package textinput

import (
	"slices"
	"testing"
)

func TestTypos(t *testing.T) {
	known := []string{"maintenance", "pause", "report", "restart", "restore", "test", "volumes"}
	for word, want := range map[string][]string{
		"Pause": {"pause"}, "puase": {"pause"}, "maintainance": {"maintenance"},
		"vol": {"volumes"}, "rest": {"restart", "restore"},
		"revert": nil, "reboot": nil, "unpause": nil, "re": nil, "---": nil,
	} {
		if got := Typos(word, known); !slices.Equal(got, want) {
			t.Errorf("Typos(%q) = %q; want %q", word, got, want)
		}
	}
}
