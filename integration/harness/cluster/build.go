package cluster

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"kineshim/testkit/testenv"
)

// BinDirEnv names the environment variable with the directory of prebuilt binaries.
const BinDirEnv = "KINESHIM_BIN_DIR"

// Binaries are the paths of the daemons and of shimctl. Shimctl may be "".
type Binaries struct {
	Kineshim, Raftwitness, Shimctl string
	// RejectsPlainTextKey is for release 0.1.0, which doesn't know accept_plain_text.
	RejectsPlainTextKey bool
}

// BinariesIn takes the binaries from a directory.
func BinariesIn(dir string) (Binaries, error) {
	b := Binaries{Kineshim: filepath.Join(dir, "kineshim"), Raftwitness: filepath.Join(dir, "raftwitness")}
	for _, path := range []string{b.Kineshim, b.Raftwitness} {
		if _, err := os.Stat(path); err != nil {
			return Binaries{}, fmt.Errorf("find binaries: %w", err)
		}
	}
	if _, err := os.Stat(filepath.Join(dir, "shimctl")); err == nil {
		b.Shimctl = filepath.Join(dir, "shimctl")
	}
	return b, nil
}

// Source returns the directory of the product's source. Call it from within the product's module,
// or one that requires it.
func Source(ctx context.Context) (string, error) {
	out, err := exec.CommandContext(ctx, "go", "list", "-m", "-f", "{{.Dir}}", "kineshim").Output()
	if err != nil {
		return "", fmt.Errorf("find the source: %w", err)
	}
	return strings.TrimSpace(string(out)), nil
}

// Build takes the binaries from the directory that the environment names, or else builds them into
// dir. With flags for go build it always builds, and leaves out shimctl.
func Build(ctx context.Context, dir string, flags ...string) (Binaries, error) {
	return build(ctx, "go", nil, dir, flags)
}

// BuildWithRoot is Build with the toolchain in goroot.
func BuildWithRoot(ctx context.Context, goroot, dir string, flags ...string) (Binaries, error) {
	return build(ctx, filepath.Join(goroot, "bin", "go"), []string{"GOROOT=" + goroot, "GOTOOLCHAIN=local"}, dir, flags)
}

func build(ctx context.Context, goCommand string, env []string, dir string, flags []string) (Binaries, error) {
	programs := []string{"./cmd/kineshim", "./cmd/raftwitness"}
	if flags == nil {
		if built := os.Getenv(BinDirEnv); built != "" {
			return BinariesIn(built)
		}
		programs = append(programs, "./cmd/shimctl")
	}
	source, err := Source(ctx)
	if err != nil {
		return Binaries{}, err
	}
	if err := testenv.DependOn(source); err != nil {
		return Binaries{}, err
	}

	args := slices.Concat([]string{"build", "-buildvcs=false", "-o", dir + "/"}, flags, programs)
	cmd := exec.CommandContext(ctx, goCommand, args...)
	cmd.Dir, cmd.Env = source, slices.Concat(os.Environ(), env, []string{"CGO_ENABLED=0"})
	if out, err := cmd.CombinedOutput(); err != nil {
		return Binaries{}, fmt.Errorf("build: %w\n%s", err, out)
	}
	return BinariesIn(dir)
}

// BuildTemp is Build into a directory of its own, which remove removes.
func BuildTemp(ctx context.Context, flags ...string) (b Binaries, remove func(), err error) {
	dir, err := tempDir("/tmp", "kineshim-bin-")
	if err != nil {
		return b, nil, err
	}
	remove = func() { os.RemoveAll(dir) }
	if b, err = Build(ctx, dir, flags...); err != nil {
		remove()
	}
	return b, remove, err
}

// tempDir creates a directory that PostgreSQL's OS user may enter.
func tempDir(parent, prefix string) (string, error) {
	dir, err := os.MkdirTemp(parent, prefix)
	if err != nil {
		return "", err
	}
	return dir, os.Chmod(dir, 0o755)
}
