package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kineshim/testkit/testenv"
)

func TestPrepareDir_UsesReachableDirectory(t *testing.T) {
	base, err := os.MkdirTemp("/tmp", "ks-place-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(base) })
	if err := os.Chmod(base, 0o755); err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(base, "run")
	for range 2 { // created, then found
		got, err := prepareDir(dir, io.Discard)
		if err != nil || got != dir {
			t.Fatalf("settled in %q, %v", got, err)
		}
	}
}

func TestUnfit_UnreachableOrLongPath(t *testing.T) {
	if why := unfit("/tmp/" + strings.Repeat("x", longestDir)); why == "" {
		t.Error("a path too long for sockets was accepted")
	}
	testenv.Root(t)
	base := t.TempDir()
	if err := os.Chmod(base, 0o700); err != nil {
		t.Fatal(err)
	}
	if why := unfit(filepath.Join(base, "run")); why == "" {
		t.Error("a directory below one of mode 0700 was accepted")
	}
}

func TestPrepareDir_FollowsLinkToOwnDirectory(t *testing.T) {
	base := t.TempDir()
	target, link := filepath.Join(base, "target"), filepath.Join(base, "run")
	if err := os.Symlink(target, link); err != nil {
		t.Fatal(err)
	}
	got, err := prepareDir(link, io.Discard)
	if err != nil || got != target {
		t.Fatalf("settled in %q, %v", got, err)
	}
	if os.Getuid() != 0 {
		return
	}
	if err := os.Chown(target, 65534, 65534); err != nil {
		t.Fatal(err)
	}
	if _, err := prepareDir(link, io.Discard); err == nil {
		t.Error("a directory of another user was accepted")
	}
}

func TestLock_RefusesSecondInstance(t *testing.T) {
	dir := t.TempDir()
	unlock, err := lock(dir)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := lock(dir); err == nil || !strings.Contains(err.Error(), "already running") {
		t.Errorf("a second lock: %v", err)
	}
	unlock()
	again, err := lock(dir)
	if err != nil {
		t.Fatal(err)
	}
	again()
}
