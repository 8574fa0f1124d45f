package service

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"kineshim/testkit/testenv"
)

func TestCommandRunsAsTheOwnerOfTheDirectory(t *testing.T) {
	testenv.RootWith(t, testenv.NetAdmin)
	testenv.Program(t, "setpriv")
	dir := t.TempDir()
	if got := CommandAsOwner(dir, "program"); got != "program" {
		t.Errorf("root's directory: %s", got)
	}
	if got := CommandAsOwner(filepath.Join(dir, "none"), "program"); got != "program" {
		t.Errorf("no directory: %s", got)
	}
	const daemon = 1 // on each Debian
	must(t, os.Chown(dir, daemon, daemon))
	const show = `sh -c 'id -u; id -g; grep CapAmb /proc/self/status'`
	for want, capabilities := range map[string][]string{
		"1\n1\nCapAmb:\t0000000000000000\n": nil,
		"1\n1\nCapAmb:\t0000000000003000\n": {"net_admin", "net_raw"},
	} {
		out, err := exec.Command("sh", "-c", CommandAsOwner(dir, show, capabilities...)).CombinedOutput()
		if err != nil || string(out) != want {
			t.Errorf("with %v: %q, %v; want %q", capabilities, out, err, want)
		}
	}
}
