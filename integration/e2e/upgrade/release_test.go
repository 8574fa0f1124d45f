package upgrade

import (
	"errors"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"kineshim/testkit/testenv"
)

// If a release can't be built, the error explains what to do. Only a full clone fails the tests.
func TestBuild_ExplainsMissingRelease(t *testing.T) {
	testenv.Program(t, "git")
	dir := t.TempDir()
	whole, shallow := filepath.Join(dir, "whole"), filepath.Join(dir, "shallow")
	for _, args := range [][]string{
		{"init", "-q", whole},
		{"-C", whole, "-c", "user.name=a", "-c", "user.email=a@example.com", "commit", "-q", "--allow-empty", "-m", "1"},
		{"-C", whole, "-c", "user.name=a", "-c", "user.email=a@example.com", "commit", "-q", "--allow-empty", "-m", "2"},
		{"clone", "-q", "--depth", "1", "file://" + whole, shallow},
	} {
		if out, err := exec.CommandContext(t.Context(), "git", args...).CombinedOutput(); err != nil {
			t.Fatalf("git %v: %v\n%s", args, err, out)
		}
	}
	release := Releases[0]
	for _, c := range []struct {
		module, want string
		noHistory    bool
	}{
		{whole, "git fetch origin " + release.Commit, false},
		{shallow, "git fetch --unshallow", true},
		{dir, "not in a git repository", true},
	} {
		_, err := release.Build(t.Context(), c.module, t.TempDir())
		if err == nil || !strings.Contains(err.Error(), c.want) || errors.Is(err, ErrNoHistory) != c.noHistory {
			t.Errorf("%v\nwant %q, and ErrNoHistory: %t", err, c.want, c.noHistory)
		}
	}
}

func TestReleaseIsBuilt(t *testing.T) {
	for _, release := range testedReleases() {
		out, err := output(t.Context(), release.binaries(t).Kineshim, "--version")
		if err != nil || strings.TrimSpace(out) != release.version() {
			t.Errorf("%s: %q, %v", release.Name, out, err)
		}
	}
}
