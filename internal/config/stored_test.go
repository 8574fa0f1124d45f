package config

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// Each NAME.yaml is what that release has stored for settings that use every key, with values that
// YAML can mistake for other types. NAME.values is what the release has read from it. Cluster
// settings exist since 0.3.0, and 0.6.0 and 0.7.0 write the same as 0.5.0.
func TestParseSections_ReadsAndWritesAsReleasesDo(t *testing.T) {
	for _, release := range []string{"0.3.0", "0.4.0", "0.5.0"} {
		t.Run(release, func(t *testing.T) {
			read := func(extension string) string {
				content, err := os.ReadFile("testdata/stored/" + release + extension)
				if err != nil {
					t.Fatal(err)
				}
				return string(content)
			}
			stored := read(".yaml")
			sections, err := ParseSections(release, []byte(stored))
			if err != nil {
				t.Fatal(err)
			}

			var got []string
			for _, v := range sections.values.Values() {
				got = append(got, fmt.Sprintf("%s %q\n", v.Key, v.Text))
			}
			want := strings.Lines(read(".values"))
			if d := cmp.Diff(slices.Sorted(want), slices.Sorted(slices.Values(got))); d != "" {
				t.Errorf("the values differ (-release +now):\n%s", d)
			}

			// A member that runs the previous release must be able to read what this one writes.
			for _, name := range sections.Names {
				if text := sections.Text(name); !strings.Contains(stored, text) {
					t.Errorf("Text(%q) differs from what the release has stored:\n%s", name, text)
				}
			}
		})
	}
}
