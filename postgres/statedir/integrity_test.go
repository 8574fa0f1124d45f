package statedir

import (
	"encoding/json"
	"errors"
	"os"
	"slices"
	"syscall"
	"testing"

	"kineshim/internal/damage"
	"kineshim/postgres"
	"kineshim/postgres/osuser"
)

func TestDamage_OfEachReleaseIsRead(t *testing.T) {
	for stored, want := range map[string]damage.Finding{
		`{"pages": 2}`: {Scope: damage.Files},
		`{"pages": 0, "scope": "keys", "what": "EIO"}`: {Scope: damage.Keys, What: "EIO"},
		`{"scope": "templates", "what": "page", "findings": [{"scope": "templates", "what": "page",
			"check": "file_scrub", "database": "template0", "file": "base/4/1255", "evidence": "e"}]}`: {
			Scope: damage.Templates, What: "page", Check: damage.FileScrub, Evidence: "e",
			Place: damage.Place{Database: "template0", File: "base/4/1255"},
		},
	} {
		var d Damage
		if err := json.Unmarshal([]byte(stored), &d); err != nil || !slices.Equal(d.verdict(), damage.Verdict{want}) {
			t.Errorf("%s: %#v, %v", stored, d.verdict(), err)
		}
	}
}

func TestReadDamage_IsUnknownWithoutFileDescriptors(t *testing.T) {
	d := dirWithDamage(t)
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		t.Fatal(err)
	}

	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Max: limit.Max}); err != nil {
		t.Fatal(err)
	}
	found, readErr := d.ReadDamage()
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		t.Fatal(err)
	}

	if !errors.Is(readErr, syscall.EMFILE) {
		t.Errorf("ReadDamage() = %v, %v; want EMFILE", found, readErr)
	}
	if found, err := d.ReadDamage(); err != nil || found.Scope() != damage.Keys {
		t.Errorf("afterwards, ReadDamage() = %v, %v; want the recorded verdict", found, err)
	}
}

func TestReadDamage_UnreadableFileCounts(t *testing.T) {
	d := dirWithDamage(t)
	if err := os.Remove(d.damagePath()); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(d.damagePath(), 0o700); err != nil {
		t.Fatal(err)
	}

	if found, err := d.ReadDamage(); err != nil || found.Scope() != damage.Files {
		t.Errorf("ReadDamage() = %v, %v; want damaged files", found, err)
	}
}

func dirWithDamage(t *testing.T) *Dir {
	t.Helper()
	d := New(&postgres.Config{StateDir: t.TempDir()}, osuser.User{UID: os.Getuid(), GID: os.Getgid()})
	if err := os.Mkdir(d.Path(""), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := d.MarkDamaged(damage.Verdict{{Scope: damage.Keys, What: "a wrong digest"}}); err != nil {
		t.Fatal(err)
	}
	return d
}
