package walsearch

import (
	"slices"
	"testing"
)

// A truncation is found whatever surrounds it.
func FuzzMatch(f *testing.F) {
	const file = "base/5/16384"
	f.Add([]byte(locator(file)[:prefixBytes]), []byte(locator(file)[:locatorBytes-1]))

	f.Fuzz(func(t *testing.T, before, after []byte) {
		s, name := New(WAL{}, 0, []string{file}), []byte(locator(file))
		s.match(slices.Concat(before, truncationHeader, []byte("size"), name, after), name[:prefixBytes])
		if got := s.Of(file); got != Truncated {
			t.Errorf("Of() = %v, want %v", got, Truncated)
		}
	})
}
