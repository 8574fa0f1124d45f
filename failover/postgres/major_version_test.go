package postgres

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// disguised returns a directory with the programs of dir, whose server reports another version. A
// copy begun with them creates a file.
func disguised(t *testing.T, dir string, major int) (bin, copied string) {
	t.Helper()
	bin = tempDir(t)
	copied = filepath.Join(tempDir(t), "copied")
	check(t, "mode", os.Chmod(filepath.Dir(copied), 0o777))
	for _, name := range needed {
		script := fmt.Sprintf("#!/bin/sh\nexec %s/%s \"$@\"\n", dir, name)
		switch name {
		case "postgres":
			script = fmt.Sprintf("#!/bin/sh\n[ \"$1\" != --version ] || { echo 'postgres (PostgreSQL) %d.1'; exit; }\nexec %s/postgres \"$@\"\n", major, dir)
		case "pg_basebackup":
			script = fmt.Sprintf("#!/bin/sh\ntouch %s\nexec %s/pg_basebackup \"$@\"\n", copied, dir)
		}
		check(t, "program", os.WriteFile(filepath.Join(bin, name), []byte(script), 0o755))
	}
	return bin, copied
}

// anotherMajor returns another supported version.
func anotherMajor(major int) int {
	return oldestMajor + (major-oldestMajor+1)%(newestMajor-oldestMajor+1)
}

func TestADatabaseOfAnotherMajorVersionIsNotCopied(t *testing.T) {
	ctx := testContext(t)
	portA, portB := freePort(t), freePort(t)
	a := newNode(t, portA, portB).withData(ctx)
	a.startPrimary(ctx, 1)
	major, err := a.MajorVersion(ctx)
	check(t, "version", err)
	other := anotherMajor(major)
	bin, copied := disguised(t, a.cfg.BinDir, other)
	b := newNode(t, portB, portA, func(c *Config) { c.BinDir = bin })

	err = b.Clone(ctx, "", nil)
	if want := fmt.Sprintf("install postgresql-%d here", major); !errors.Is(err, ErrOtherMajor) || !strings.Contains(err.Error(), want) {
		t.Errorf("clone: %v, want %q", err, want)
	}
	if _, err := os.Stat(copied); err == nil {
		t.Error("it was copied all the same")
	}

	// Both versions are installed, and none is configured.
	b.binDirGiven = false
	b.installed = func(m int) string {
		if m != major {
			t.Errorf("looks for version %d", m)
		}
		return a.cfg.BinDir
	}
	check(t, "clone with what is installed", b.Clone(ctx, "", nil))
	check(t, "start", b.Start(ctx, nil))
}

// After the cluster has moved to a new version, the old primary has both versions installed, and
// data of the old one. The new version can't read their control file, because PostgreSQL 18 has
// another format than 17.
func TestDataOfAnotherMajorVersionAreReplacedByACopy(t *testing.T) {
	ctx := testContext(t)
	portA, portB := freePort(t), freePort(t)
	a := newNode(t, portA, portB).withData(ctx)
	a.startPrimary(ctx, 1)
	major, err := a.MajorVersion(ctx)
	check(t, "version", err)
	other := anotherMajor(major)
	old, copied := disguised(t, a.cfg.BinDir, other)
	right, _ := disguised(t, a.cfg.BinDir, major)
	picky := fmt.Sprintf("#!/bin/sh\n! grep -qx %d \"$2/PG_VERSION\" || exit 1\nexec %s/pg_controldata \"$@\"\n", other, a.cfg.BinDir)
	check(t, "program", os.WriteFile(filepath.Join(right, "pg_controldata"), []byte(picky), 0o755))

	b := newNode(t, portB, portA).withData(ctx)
	check(t, "data of another version", os.WriteFile(filepath.Join(b.cfg.DataDir, "PG_VERSION"), fmt.Appendln(nil, other), 0o600))
	b.cfg.BinDir, b.binDirGiven = old, false
	b.installed = func(m int) string { return map[int]string{major: right, other: old}[m] }
	check(t, "clone", b.Clone(ctx, "", nil))
	if _, err := os.Stat(copied); err == nil {
		t.Error("the old version's programs were to copy it")
	}
	check(t, "start", b.Start(ctx, nil))
}

func TestDataOfAnotherMajorVersionAreKeptAndWaitForItsPrograms(t *testing.T) {
	ctx := testContext(t)
	n := newNode(t, freePort(t), freePort(t)).withData(ctx)
	major, err := n.MajorVersion(ctx)
	check(t, "version", err)
	right := n.cfg.BinDir
	n.cfg.BinDir, _ = disguised(t, right, anotherMajor(major))
	n.binDirGiven = true
	if err := n.Start(ctx, nil); !errors.Is(err, ErrOtherMajor) || !strings.Contains(err.Error(), fmt.Sprintf("install postgresql-%d here", major)) {
		t.Errorf("start: %v", err)
	}
	n.cfg.BinDir, n.binDirGiven = filepath.Join(right, "removed-by-an-upgrade"), false
	n.installed = func(int) string { return "" }
	if _, err := n.Inspect(ctx); !errors.Is(err, ErrPrograms) || !strings.Contains(err.Error(), fmt.Sprintf("install postgresql-%d here", major)) {
		t.Errorf("without programs: %v", err)
	}
	n.installed = func(int) string { return right }
	check(t, "start once they are installed", n.Start(ctx, nil))
}
