package pgserver_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kineshim/postgres"
	"kineshim/postgres/pgexec"
	. "kineshim/postgres/pgfixture"
	"kineshim/testkit/testenv"
)

// disguised returns a directory with the programs of dir, whose server reports another version. A
// copy begun with them creates a file.
func disguised(t *testing.T, dir string, major int) (bin, copied string) {
	t.Helper()
	bin = TempDir(t)
	copied = filepath.Join(TempDir(t), "copied")
	Check(t, "mode", os.Chmod(filepath.Dir(copied), 0o777))
	for _, name := range pgexec.Required {
		script := fmt.Sprintf("#!/bin/sh\nexec %s/%s \"$@\"\n", dir, name)
		switch name {
		case "postgres":
			script = fmt.Sprintf(
				"#!/bin/sh\n[ \"$1\" != --version ] || { echo 'postgres (PostgreSQL) %d.1'; exit; }\nexec %s/postgres \"$@\"\n",
				major, dir)
		case "pg_basebackup":
			script = fmt.Sprintf("#!/bin/sh\ntouch %s\nexec %s/pg_basebackup \"$@\"\n", copied, dir)
		}
		Check(t, "program", os.WriteFile(filepath.Join(bin, name), []byte(script), 0o755))
	}
	return bin, copied
}

// anotherMajor returns another supported version.
func anotherMajor(major int) int {
	return pgexec.OldestMajor + (major-pgexec.OldestMajor+1)%(pgexec.NewestMajor-pgexec.OldestMajor+1)
}

func TestClone_RefusesOtherMajorVersion(t *testing.T) {
	ctx := Context(t)
	portA, portB := testenv.Port(t), testenv.Port(t)
	a := NewNode(t, portA, portB).WithData(ctx)
	a.StartPrimary(ctx, 1)
	major, err := a.MajorVersion(ctx)
	Check(t, "version", err)
	other := anotherMajor(major)
	bin, copied := disguised(t, a.Config.BinDir, other)
	b := NewNode(t, portB, portA, func(c *postgres.Config) { c.BinDir = bin })

	err = b.Clone(ctx, "", nil)
	if want := pgexec.InstallCommand(major) + " here"; !errors.Is(err, postgres.ErrOtherMajor) ||
		!strings.Contains(err.Error(), want) {
		t.Errorf("clone: %v, want %q", err, want)
	}
	if _, err := os.Stat(copied); err == nil {
		t.Error("it was copied anyway")
	}

	// Both versions are installed, and none is configured.
	b.Runner.Pinned = false
	b.Runner.Installed = func(m int) string {
		if m != major {
			t.Errorf("looks for version %d", m)
		}
		return a.Config.BinDir
	}
	Check(t, "clone with what is installed", b.Clone(ctx, "", nil))
	Check(t, "start", b.Start(ctx, nil))
}

// After the cluster has moved to a new version, the old primary has both versions installed, and
// data of the old one. The new version can't read their control file, because PostgreSQL 18 has
// another format than 17.
func TestClone_ReplacesDataOfOtherMajorVersion(t *testing.T) {
	ctx := Context(t)
	portA, portB := testenv.Port(t), testenv.Port(t)
	a := NewNode(t, portA, portB).WithData(ctx)
	a.StartPrimary(ctx, 1)
	major, err := a.MajorVersion(ctx)
	Check(t, "version", err)
	other := anotherMajor(major)
	old, copied := disguised(t, a.Config.BinDir, other)
	right, _ := disguised(t, a.Config.BinDir, major)
	picky := fmt.Sprintf("#!/bin/sh\n! grep -qx %d \"$2/PG_VERSION\" || exit 1\nexec %s/pg_controldata \"$@\"\n",
		other, a.Config.BinDir)
	Check(t, "program", os.WriteFile(filepath.Join(right, "pg_controldata"), []byte(picky), 0o755))

	b := NewNode(t, portB, portA).WithData(ctx)
	copies, err := filepath.Glob(filepath.Join(b.Config.DataDir, "base", "*", "PG_VERSION"))
	Check(t, "list", err)
	for _, path := range append(copies, filepath.Join(b.Config.DataDir, "PG_VERSION")) {
		Check(t, "data of another version", os.WriteFile(path, fmt.Appendln(nil, other), 0o600))
	}
	b.Config.BinDir, b.Runner.Pinned = old, false
	b.Runner.Installed = func(m int) string { return map[int]string{major: right, other: old}[m] }
	Check(t, "clone", b.Clone(ctx, "", nil))
	if _, err := os.Stat(copied); err == nil {
		t.Error("the old version's programs were used for the clone")
	}
	Check(t, "start", b.Start(ctx, nil))
}

func TestStart_KeepsDataUntilItsVersionIsInstalled(t *testing.T) {
	ctx := Context(t)
	n := NewNode(t, testenv.Port(t), testenv.Port(t)).WithData(ctx)
	major, err := n.MajorVersion(ctx)
	Check(t, "version", err)
	right := n.Config.BinDir
	n.Config.BinDir, _ = disguised(t, right, anotherMajor(major))
	n.Runner.Pinned = true
	if err := n.Start(ctx, nil); !errors.Is(err, postgres.ErrOtherMajor) ||
		!strings.Contains(err.Error(), pgexec.InstallCommand(major)+" here") {
		t.Errorf("start: %v", err)
	}
	n.Config.BinDir, n.Runner.Pinned = filepath.Join(right, "removed-by-an-upgrade"), false
	n.Runner.Installed = func(int) string { return "" }
	if _, err := n.Inspect(ctx); !errors.Is(err, postgres.ErrPrograms) ||
		!strings.Contains(err.Error(), pgexec.InstallCommand(major)+" here") {
		t.Errorf("without programs: %v", err)
	}
	n.Runner.Installed = func(int) string { return right }
	Check(t, "start once they are installed", n.Start(ctx, nil))
}
