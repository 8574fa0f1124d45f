package service

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"kineshim/testkit/testenv"
)

func TestExplainAccess_RootOwnedFiles(t *testing.T) {
	testenv.Root(t)
	dir := dataDir(t)
	for _, d := range []string{dir, filepath.Dir(dir), filepath.Dir(filepath.Dir(dir))} { // the service comes through
		must(t, os.Chmod(d, 0o755))
	}
	const daemon = 1 // on each Debian
	must(t, os.Chown(dir, daemon, daemon))
	must(t, syscall.Seteuid(daemon))
	defer func() { must(t, syscall.Seteuid(0)) }()

	_, err := os.ReadFile(filepath.Join(dir, "secrets.json"))
	if got := ExplainAccess(err, dir); got == nil || !strings.Contains(got.Error(), "chown -R daemon: "+dir) {
		t.Errorf("root's file in daemon's directory: %v", got)
	}
	if got := ExplainAccess(err, filepath.Dir(dir)); got != err {
		t.Errorf("in another user's directory: %v", got)
	}
	if got := ExplainAccess(nil, dir); got != nil {
		t.Errorf("no error: %v", got)
	}
}

func TestExplainRoot_SuggestsSudo(t *testing.T) {
	testenv.Root(t)
	if got := ExplainRoot(os.ErrPermission, "kineshim join"); got != os.ErrPermission {
		t.Errorf("as root: %v", got)
	}
	must(t, syscall.Seteuid(1))
	defer func() { must(t, syscall.Seteuid(0)) }()
	if got := ExplainRoot(os.ErrPermission, "kineshim join"); !strings.HasSuffix(got.Error(), "sudo kineshim join") {
		t.Errorf("otherwise: %v", got)
	}
	if got := ExplainRoot(os.ErrExist, "kineshim join"); got != os.ErrExist {
		t.Errorf("another error: %v", got)
	}
}
