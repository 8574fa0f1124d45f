package surface

import (
	"strings"
	"testing"
)

func TestCompare_NamesMissingAndChangedItems(t *testing.T) {
	const release = "kineshim command init\nkineshim flag --name: string\nkineshim flag --wait: duration = " +
		"1s\nshimctl command status\n"
	for _, c := range []struct {
		name  string
		today []string
		want  string
	}{
		{"all is there, and more", []string{"kineshim command init", "kineshim command new",
			"kineshim flag --name: string", "kineshim flag --wait: duration = 1s"}, ""},
		{"a command is gone", []string{"kineshim flag --name: string", "kineshim flag --wait: duration = 1s"},
			"gone: kineshim command init"},
		{"a flag has another default",
			[]string{"kineshim command init", "kineshim flag --name: string", "kineshim flag --wait: duration = 2s"},
			"different: kineshim flag --wait: duration = 1s\n      now: kineshim flag --wait: duration = 2s"},
	} {
		if broken, n := compare(release, "kineshim", c.today); strings.Join(broken, "\n") != c.want || n != 3 {
			t.Errorf("%s: of %d items: %q, want %q", c.name, n, broken, c.want)
		}
	}
}
