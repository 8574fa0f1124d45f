package upgrade

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"kineshim/integration/harness/cluster"
)

// version is what the release's programs report. A development version includes its commit, because
// the version under test may have the same name.
func (r Release) version() string {
	if strings.HasSuffix(r.Name, "-dev") {
		return r.Name + "+" + r.Commit[:8]
	}
	return r.Name
}

func releaseNamed(name string) Release {
	return Releases[slices.IndexFunc(Releases, func(r Release) bool { return r.Name == name })]
}

// before reports whether r is older than the named release.
func (r Release) before(name string) bool {
	return slices.Index(Releases, r) < slices.Index(Releases, releaseNamed(name))
}

// ErrNoHistory is for a source archive or a shallow clone. A full clone that lacks a release's
// commit gets another error, so that a wrong entry in Releases fails the tests.
var ErrNoHistory = errors.New("no git history")

// Build builds the release into dir/bin. module is the root of this repository's checkout.
func (r Release) Build(ctx context.Context, module, dir string) (cluster.Binaries, error) {
	fail := func(err error) (cluster.Binaries, error) {
		return cluster.Binaries{}, fmt.Errorf("build release %s: %w", r.Name, err)
	}
	source, bin := filepath.Join(dir, "source"), filepath.Join(dir, "bin")
	if err := r.checkOut(ctx, module, source); err != nil {
		return fail(err)
	}
	// This matches the Makefile, except for the version. With -trimpath, all directories share the
	// build cache.
	cmd := exec.CommandContext(ctx, "go", "build", "-trimpath", "-buildvcs=false", "-ldflags", versionFlags(r.version()),
		"-o", bin+"/", "./cmd/kineshim", "./cmd/raftwitness", "./cmd/shimctl")
	cmd.Dir, cmd.Env = source, append(os.Environ(), "CGO_ENABLED=0", "GOWORK=off")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fail(fmt.Errorf("%w\n%s", err, out))
	}
	b, err := cluster.BinariesIn(bin)
	if err != nil {
		return fail(err)
	}
	b.RejectsPlainTextKey = r.before("0.2.0")
	return b, os.RemoveAll(source)
}

// versionFlags sets the version in the release's variable. The linker ignores the other one.
func versionFlags(version string) string {
	return fmt.Sprintf("-s -w -X kineshim/version.Version=%s -X kineshim/internal/version.Version=%[1]s", version)
}

// checkOut writes the release's files into dir, without changing the repository.
func (r Release) checkOut(ctx context.Context, module, dir string) error {
	if _, err := os.Stat(filepath.Join(module, ".git")); errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("%w: these sources are not in a git repository", ErrNoHistory)
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	index := filepath.Join(dir, ".index")
	git := func(args ...string) (string, error) {
		// The checkout may belong to another user, as when root runs the tests.
		cmd := exec.CommandContext(ctx, "git", append([]string{"-C", module, "-c", "safe.directory=*"}, args...)...)
		cmd.Env = append(os.Environ(), "GIT_INDEX_FILE="+index)
		var stderr bytes.Buffer
		cmd.Stderr = &stderr
		out, err := cmd.Output()
		if err != nil {
			err = fmt.Errorf("git %s: %w\n%s", args[0], err, &stderr)
		}
		return strings.TrimSpace(string(out)), err
	}
	if _, err := git("cat-file", "-e", r.Commit+"^{commit}"); err != nil {
		if shallow, err := git("rev-parse", "--is-shallow-repository"); err == nil && shallow == "true" {
			return fmt.Errorf("%w: this shallow clone lacks the commit %s: git fetch --unshallow", ErrNoHistory, r.Commit)
		}
		return fmt.Errorf("this clone lacks the release's commit %s: git fetch origin %[1]s (%w)", r.Commit, err)
	}
	if _, err := git("read-tree", r.Commit); err != nil {
		return err
	}
	if _, err := git("checkout-index", "--all", "--prefix="+dir+"/"); err != nil {
		return err
	}
	return os.Remove(index)
}
