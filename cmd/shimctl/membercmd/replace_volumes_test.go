package membercmd

import (
	"strings"
	"testing"

	"kineshim/internal/health/appstatus"
)

func TestRenderVolumesLeft_NamesOnlyClaimsOfThatServer(t *testing.T) {
	all := appstatus.Applications{Rows: []appstatus.Application{
		{Name: "shop/db", Volumes: []appstatus.Volume{{Name: "data", On: []string{"a"}}}},
		{Name: "shop/logs", Volumes: []appstatus.Volume{{Name: "/var/log", On: []string{"a"}}}},
		{Name: "shop/replicated", Volumes: []appstatus.Volume{{Name: "files", On: []string{"a", "b"}}}},
	}}
	for canMove, verb := range map[bool]string{true: "move", false: "restore"} {
		got, want := renderVolumesLeft(all, "a", "b", canMove), "on b: sudo shimctl volumes "+verb+" --server a\n"
		if !strings.Contains(got, "on a: shop/db\n") || !strings.HasSuffix(got, want) {
			t.Errorf("renderVolumesLeft(a) = %q, want shop/db and %q", got, want)
		}
	}
	if got := renderVolumesLeft(all, "b", "a", true); got != "" {
		t.Errorf("renderVolumesLeft(b) = %q, want nothing", got)
	}
}
