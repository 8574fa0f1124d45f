package pgserver_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"kineshim/postgres"
	. "kineshim/postgres/pgfixture"
	"kineshim/testkit/testenv"
)

// With a long data_dir, an operator sets postgres.socket_dir, and /tmp is short. If only PostgreSQL
// could use that afterwards, little else would work on the machine.
func TestSocketDir_SharedDirectoryIsUnchanged(t *testing.T) {
	ctx := Context(t)
	shared := TempDir(t)
	const mode = 0o777 | fs.ModeSticky
	Check(t, "mode", os.Chmod(shared, mode))
	before, err := os.Stat(shared)
	Check(t, "stat", err)
	a := NewNode(t, testenv.Port(t), 1, func(c *postgres.Config) { c.SocketDir = shared }).WithData(ctx)
	Check(t, "start", a.Start(ctx, nil))
	after, err := os.Stat(shared)
	Check(t, "stat", err)
	owner := func(fi os.FileInfo) uint32 { return fi.Sys().(*syscall.Stat_t).Uid }
	if after.Mode() != before.Mode() || owner(after) != owner(before) {
		t.Errorf("%v of %d, and was %v of %d", after.Mode(), owner(after), before.Mode(), owner(before))
	}
	if fi, err := os.Stat(a.SocketPath()); err != nil || fi.Mode().Perm() != 0o700 {
		t.Errorf("the socket: %v, %v", fi, err)
	}
	Check(t, "stop", a.StopImmediate(ctx))

	a.Dir.User.UID, a.Dir.User.GID, a.Dir.User.Credential = 12345, 12345, nil
	Check(t, "another user's file", os.WriteFile(filepath.Join(shared, "pid"), nil, 0o600))
	for _, closed := range []fs.FileMode{0o775, 0o755} { // as /run
		Check(t, "mode", os.Chmod(shared, closed))
		if err := a.Dir.CreateSocketDir(shared); err == nil || !strings.Contains(err.Error(), "socket_dir") {
			t.Errorf("%v, where it may not write: %v", closed, err)
		}
	}
}
