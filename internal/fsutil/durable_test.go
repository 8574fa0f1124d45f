package fsutil

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"kineshim/testkit/testenv"
)

// A secret that replaces a world-readable file must not inherit its mode.
func TestWriteDurably_SetsMode(t *testing.T) {
	path := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(path, []byte("old"), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := WriteDurably(path, []byte("new"), 0o600); err != nil {
		t.Fatal(err)
	}
	fi, err := os.Stat(path)
	if err != nil || fi.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", fi.Mode(), err)
	}
	if b, err := os.ReadFile(path); string(b) != "new" || err != nil {
		t.Errorf("%q, %v", b, err)
	}
}

func TestFailureLeavesTheOldFileAndNothingElse(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "file")
	if err := os.Mkdir(path, 0o755); err != nil { // cannot be replaced by a file
		t.Fatal(err)
	}
	if err := WriteDurably(path, []byte("new"), 0o600); err == nil {
		t.Error("a directory was replaced by a file")
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) != 1 {
		t.Errorf("left: %v, %v", left, err)
	}
}

// A key without its certificate is useless, so neither is replaced if one can't be.
func TestReplacePair_ReplacesBothOrNeither(t *testing.T) {
	dir := t.TempDir()
	first, second := filepath.Join(dir, "key"), filepath.Join(dir, "cert")
	read := func() string {
		a, aErr := os.ReadFile(first)
		b, bErr := os.ReadFile(second)
		if aErr != nil || bErr != nil {
			t.Fatal(aErr, bErr)
		}
		return string(a) + " " + string(b)
	}
	for _, content := range []string{"old", "new"} {
		if err := ReplacePair(first, []byte(content), second, []byte(content), 0o600); err != nil ||
			read() != content+" "+content {
			t.Errorf("%s: %v", read(), err)
		}
	}
	if err := ReplacePair(first, []byte("x"), filepath.Join(dir, "missing", "cert"), nil, 0o600); err == nil ||
		read() != "new new" {
		t.Errorf("%s: %v", read(), err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) != 2 {
		t.Errorf("left: %v, %v", left, err)
	}
}

func TestWriteDurablyAs_SetsOwner(t *testing.T) {
	testenv.Root(t)
	path := filepath.Join(t.TempDir(), "file")
	if err := WriteDurablyAs(path, nil, 0o640, 0, 12345); err != nil {
		t.Fatal(err)
	}
	fi, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	if st := fi.Sys().(*syscall.Stat_t); st.Uid != 0 || st.Gid != 12345 || fi.Mode().Perm() != 0o640 {
		t.Errorf("%d, %d, %v", st.Uid, st.Gid, fi.Mode())
	}
}
