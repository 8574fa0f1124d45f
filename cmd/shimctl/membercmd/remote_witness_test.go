package membercmd

import (
	"strings"
	"testing"
)

func TestRenderOldHost_OnlyWhenARemoteWitnessMoves(t *testing.T) {
	for _, c := range []struct {
		old  string
		r    replacement
		want bool
	}{
		{"hq:2384", replacement{address: "cloud:2384"}, true},
		{"hq:2384", replacement{onSite: true}, true},
		{"hq:2384", replacement{address: "hq:2384"}, false},
		{"hq:2384", replacement{}, false},
		{"", replacement{address: "cloud:2384"}, false},
	} {
		if got := renderOldHost(c.old, "c1", c.r); strings.Contains(got, "raftwitness leave c1 --yes") != c.want {
			t.Errorf("%+v: %q", c, got)
		}
	}
}
