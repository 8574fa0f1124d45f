package enroll

import (
	"os"
	"strings"
	"testing"

	"kineshim/k3s/k3sconfig"
	"kineshim/raftwitness/member"
)

func TestTokenAdvice_AgreesWithQuickstart(t *testing.T) {
	const file = "/var/lib/rancher/k3s/server/token"
	page, err := os.ReadFile("../docs/start/quickstart.md")
	if err != nil {
		t.Fatal(err)
	}
	advice := tokenAdvice(k3sconfig.Server{ServerDir: "/var/lib/rancher/k3s/server"})
	if !strings.Contains(advice, file) || !strings.Contains(string(page), file) {
		t.Errorf("the quickstart and this must both name %s:\n%s", file, advice)
	}
}

func TestReplacementSteps_OnlyForReplacements(t *testing.T) {
	if got := replacementSteps(member.Identity{Incarnation: 2}); !strings.Contains(got, "docs/operate/replace.md") {
		t.Errorf("a replacement: %q", got)
	}
	if got := replacementSteps(member.Identity{}); got != "" {
		t.Errorf("a new cluster: %q", got)
	}
}
