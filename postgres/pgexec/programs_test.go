package pgexec

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestFindPrograms_ReportsMissingAndVersions(t *testing.T) {
	data := t.TempDir()
	whole := fakeBinDir(t, 16, Required...)
	got, err := FindPrograms(t.Context(), whole, data)
	if d := cmp.Diff(Programs{Dir: whole, Major: 16}, got); d != "" || err != nil {
		t.Error(d, err)
	}
	if err := os.WriteFile(filepath.Join(data, "PG_VERSION"), []byte("15\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	half := fakeBinDir(t, 18, "postgres", "initdb", "pg_rewind")
	if err := os.Chmod(filepath.Join(half, "pg_rewind"), 0o644); err != nil {
		t.Fatal(err)
	}
	got, err = FindPrograms(t.Context(), half, data)
	if d := cmp.Diff(Programs{
		Dir: half, Major: 18, DataMajor: 15, Missing: []string{"pg_basebackup", "pg_rewind", "pg_controldata"},
	}, got); d != "" ||
		err != nil {
		t.Error(d, err)
	}
	if got, err = FindPrograms(t.Context(), t.TempDir(), data); err == nil || got.DataMajor != 15 {
		t.Errorf("without a server: %+v, %v", got, err)
	}
}

func TestSupported(t *testing.T) {
	for major, want := range map[int]bool{13: false, 14: true, 18: true, 19: false} {
		if Supported(major) != want {
			t.Errorf("%d: %t", major, !want)
		}
	}
}

func TestConfiguredBinDir_IgnoresUnsupportedVersion(t *testing.T) {
	for version, follow := range map[string]bool{
		"13.9": false, "14.0": true, "18.6 (Debian 18.6-3)": true, "19beta1": false,
	} {
		server, path := fakeBinDir(t, 0, "postgres"), t.TempDir()
		check(t, "chmod", os.Chmod(filepath.Dir(path), 0o755))
		script := fmt.Sprintf("#!/bin/sh\necho '%s'\necho 'PostgreSQL %s'\n", server, version)
		if err := os.WriteFile(filepath.Join(path, "pg_config"), []byte(script), 0o755); err != nil {
			t.Fatal(err)
		}
		t.Setenv("PATH", path)
		if got := configuredBinDir(""); (got == server) != follow {
			t.Errorf("pg_config of %s: %q", version, got)
		}
	}
}

// fakeBinDir returns a directory with programs that only print their version.
func fakeBinDir(t *testing.T, major int, programs ...string) string {
	t.Helper()
	dir := t.TempDir()
	check(t, "chmod", os.Chmod(filepath.Dir(dir), 0o755)) // any user may run them
	for _, name := range programs {
		script := fmt.Sprintf("#!/bin/sh\necho '%s (PostgreSQL) %d.3 (Debian)'\n", name, major)
		if err := os.WriteFile(filepath.Join(dir, name), []byte(script), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}
