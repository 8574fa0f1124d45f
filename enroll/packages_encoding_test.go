package enroll

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"kineshim/internal/config"
)

// The daemon wouldn't start with such a file after the next reboot.
func TestPackages_RefuseUTF16WithoutAMark(t *testing.T) {
	script, err := os.ReadFile("../deploy/packages/preinst.sh")
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "kineshim.yaml")
	text := strings.NewReplacer("@NAME@", "kineshim", config.DefaultNodeFile, path).Replace(string(script))

	for _, file := range []string{"a\x00:\x00", "\x00a\x00:"} {
		put(t, path, []byte(file))
		out, err := exec.CommandContext(t.Context(), "sh", "-c", text, "preinst", "upgrade").CombinedOutput()
		if err == nil || !strings.Contains(string(out), "save it as UTF-8") {
			t.Errorf("preinst.sh with %q = %q, %v; want a refusal", file, out, err)
		}
	}
}
