package doclinks

import (
	"os"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

func TestCitations_NamePagesAndHeadingsThatExist(t *testing.T) {
	repository := os.DirFS("../../..")
	citations, err := Citations(repository)
	if err != nil {
		t.Fatal(err)
	}

	for _, c := range citations {
		if !resolves(repository, ".", c.Target) {
			t.Errorf("%s cites %s, which doesn't exist", c.File, c.Target)
		}
	}
}

func TestCitations_IncludeAnchorsAppendedToConstants(t *testing.T) {
	got, err := citationsIn(fstest.MapFS{
		"a.go": {Data: []byte(`const manual = "docs/a.md" // see docs/b.md#one.`)},
		"b.go": {Data: []byte(`warn("see "+manual+"#two", other+"#three")`)},
	}, ".")
	if err != nil {
		t.Fatal(err)
	}

	want := []Citation{{"a.go", "docs/a.md"}, {"a.go", "docs/b.md#one"}, {"b.go", "docs/a.md#two"}}
	slices.SortFunc(got, func(a, b Citation) int { return strings.Compare(a.File+a.Target, b.File+b.Target) })
	if !slices.Equal(got, want) {
		t.Errorf("citationsIn() = %v; want %v", got, want)
	}
}
