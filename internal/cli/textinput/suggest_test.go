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

func TestSuggest_PicksTheClosest(t *testing.T) {
	known := []string{"max_wal_size", "min_wal_size", "node_name", "nodes", "to"}
	for word, want := range map[string]string{
		"mn_wal_size": "min_wal_size", "node": "nodes", "To": "to", "no": "", "size": "",
	} {
		if got := Suggest(word, known); got != want {
			t.Errorf("Suggest(%q) = %q; want %q", word, got, want)
		}
	}
}
