package pgserver_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kineshim/postgres"
	"kineshim/postgres/pgconf"
	"kineshim/postgres/pgexec"
	. "kineshim/postgres/pgfixture"
	"kineshim/testkit/pgtest/pgbin"
	"kineshim/testkit/testenv"
)

// theirBinDir returns a directory with programs that report the user who runs them: as their major
// version, as a setting's value, or as an error in a setting.
func theirBinDir(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	Check(t, "chmod", os.Chmod(filepath.Dir(dir), 0o755))
	for name, script := range map[string]string{
		"postgres": `case $1 in
--version) echo "postgres (PostgreSQL) $(id -u)" ;;
*) cat "${6#config_file=}" >/dev/null && echo "LOG:  $(id -u) read it" >&2
echo "FATAL:  the file contains errors" >&2; exit 1 ;;
esac`,
		"pg_controldata": `echo "max_connections setting: 10$(id -u)"`,
	} {
		Check(t, "write", os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+script+"\n"), 0o755))
	}
	return dir
}

// Root needs to query the programs that the service would run, but must not run them as root,
// because another user may have installed them.
func TestAsOwner_DropsRoot(t *testing.T) {
	testenv.Root(t)
	bin, dir := theirBinDir(t), t.TempDir()
	data := filepath.Join(dir, "pgdata")
	Check(t, "make", os.MkdirAll(filepath.Join(data, "base"), 0o700))
	Check(t, "chown", os.Chown(dir, 1, 1)) // user daemon on every Debian
	if p, err := pgexec.FindPrograms(t.Context(), bin, data); err != nil || p.Major != 1 {
		t.Errorf("its version was asked by %d, %v", p.Major, err)
	}
	settings := map[string]string{"max_connections": "7"}
	if raised, err := pgconf.FindRaised(t.Context(), bin, data, settings); err != nil || len(raised) != 1 ||
		raised[0].To != 101 {
		t.Errorf("the data was read by %v, %v", raised, err)
	}
	if err := pgconf.TrySettings(t.Context(), bin, data, settings); !errors.Is(err, postgres.ErrSettings) ||
		!strings.Contains(err.Error(), "1 read it") {
		t.Errorf("the settings were tried: %v", err)
	}
}

// Root has linked the data directory to another disk, into a directory of its own.
func TestAsOwner_FollowsSymlink(t *testing.T) {
	testenv.Root(t)
	link, disk := filepath.Join(t.TempDir(), "pgdata"), t.TempDir()
	Check(t, "chown", os.Chown(disk, 1, 1))
	Check(t, "link", os.Symlink(disk, link))
	if p, err := pgexec.FindPrograms(t.Context(), theirBinDir(t), link); err != nil || p.Major != 1 {
		t.Errorf("asked by %d, %v", p.Major, err)
	}
}

// The data directory's version is used only as a number, and can't lead to another directory.
func TestFindBinDir_IgnoresPathInVersionFile(t *testing.T) {
	pgbin.Require(t)
	bin, data := theirBinDir(t), t.TempDir()
	Check(t, "move", os.Rename(bin, filepath.Join(filepath.Dir(bin), "bin")))
	Check(t, "write", os.WriteFile(filepath.Join(data, "PG_VERSION"), []byte("../../.."+filepath.Dir(bin)+"\n"), 0o600))
	if dir, err := pgexec.FindBinDir("", data); err != nil || strings.Contains(dir, filepath.Base(filepath.Dir(bin))) {
		t.Errorf("%s, %v", dir, err)
	}
}
