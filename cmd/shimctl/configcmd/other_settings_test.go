package configcmd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kineshim/cmd/shimctl/internal/exitcode"
)

func TestConfigGet_CanBeSetAgainWithoutItsComments(t *testing.T) {
	stored := storedSettings{
		yaml: "alarms:\n  not_armed_after: 1h0m0s\n", fileYAML: "vips:\n  - address: 192.0.2.50\n",
		changed: make(chan string, 1),
	}
	node := stored.serve(t)

	got := shimctl.Invoke(t, node, "", "config", "get")
	if !strings.HasSuffix(got.Stdout, otherSettingsComment()) {
		t.Errorf("config get doesn't end with the other settings:\n%s", got.Stdout)
	}

	shimctl.Invoke(t, node, got.Stdout, "config", "set").Expect(t, exitcode.OK)
	if t.Failed() {
		return
	}
	if sent := <-stored.changed; sent != stored.yaml {
		t.Errorf("config set sent %q; want %q", sent, stored.yaml)
	}
}

func TestConfigEdit_OmitsTheOtherSettings(t *testing.T) {
	opened := filepath.Join(t.TempDir(), "opened")
	t.Setenv("VISUAL", "cat >"+opened)
	stored := storedSettings{yaml: "alarms: {}\n", changed: make(chan string, 1)}
	shimctl.Invoke(t, stored.serve(t), "", "config", "edit").Expect(t, exitcode.OK)

	if text, err := os.ReadFile(opened); string(text) != stored.yaml {
		t.Errorf("the editor got %q, %v; want %q", text, err, stored.yaml)
	}
}
