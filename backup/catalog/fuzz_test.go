package catalog

import (
	"path/filepath"
	"testing"
	"time"
)

// Anyone who can write to the destination chooses the names in a listing.
func FuzzName(f *testing.F) {
	history := HistoryOf("0123456789abcdef0123456789abcdef", 1)
	f.Add(Entry{History: history, Time: time.Unix(1e9, 0), Kind: Changes, After: 1, Through: 2, ID: "abcd2345"}.Name())
	f.Add(string(history) + "/")

	f.Fuzz(func(t *testing.T, name string) {
		if e, ok := Parse(name, 1); ok && (!filepath.IsLocal(name) || e.History.Cluster() == "") {
			t.Errorf("Parse() = %+v, want only names within a cluster's folder", e)
		}
	})
}
