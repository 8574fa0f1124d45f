package handover

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"kineshim/testkit/testenv"
)

// release is a version of kine that has written tables in the field, or may take one over. One
// represents all that behave alike here: 0.16.6 and 0.16.7 write and compact as 0.17.3 and 0.17.6
// do.
type release struct {
	version string
	// module is the module file in integration/engine/kinereleases to build it with, tags are the build tags.
	module, tags string
	// compacts: it compacts on request. Older ones do so only by themselves, every five minutes.
	compacts bool
}

var releases = []release{
	{version: "0.9.9", module: "old.mod", tags: "kine9"},    // SERIAL, INTEGER, varchar(630)
	{version: "0.12.0", module: "old.mod", tags: "kine12"},  // BIGSERIAL, BIGINT, varchar(630)
	{version: "0.13.14", module: "old.mod", tags: "kine13"}, // text COLLATE "C" since 0.13
	{version: "0.14.9", module: "old.mod", compacts: true},
	{version: "0.16.4", module: "old.mod", compacts: true},
	{version: "0.16.5", module: "old.mod", compacts: true}, // compacts only what is new
	{version: "0.17.0", module: "go.mod", compacts: true},
	// no create_revision; reports a refused create as successful
	{version: "0.17.3", module: "go.mod", compacts: true},
	{version: "0.17.6", module: "go.mod", compacts: true},
	{version: "0.17.8", module: "go.mod", compacts: true}, // 0.16.9 has the same SQL
	{version: "0.18.0", module: "go.mod", compacts: true},
}

var (
	// binaries builds each release once, by version.
	binaries sync.Map
	// building allows one build at a time. They have most packages in common, so the next one finds
	// them compiled.
	building sync.Mutex
)

var errNoModules = errors.New("download modules")

// binary builds a release into the checkout's bin/kines, where the next run finds it.
func (r release) binary(t *testing.T) string {
	t.Helper()
	build, _ := binaries.LoadOrStore(r.version, sync.OnceValues(r.build))
	path, err := build.(func() (string, error))()
	if errors.Is(err, errNoModules) {
		testenv.Lacks(t, "a Go module proxy, for kine %s: %v", r.version, err)
	}
	if err != nil {
		t.Fatal(err)
	}
	return path
}

func (r release) build() (string, error) {
	building.Lock()
	defer building.Unlock()
	source, err := filepath.Abs("../kinereleases")
	if err != nil {
		return "", err
	}
	path := filepath.Join(source, "../../../bin/kines", "kine-"+r.version)
	modules, err := os.MkdirTemp("", "kineshim-kines-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(modules)
	// One module file serves several releases, which differ in nothing else.
	file, err := os.ReadFile(filepath.Join(source, r.module))
	if err != nil {
		return "", err
	}
	lines := strings.Split(string(file), "\n")
	for i, line := range lines {
		if strings.HasPrefix(line, "\tgithub.com/k3s-io/kine v") {
			lines[i] = "\tgithub.com/k3s-io/kine v" + r.version
		}
	}
	sums, err := os.ReadFile(filepath.Join(source, strings.TrimSuffix(r.module, ".mod")+".sum"))
	if err != nil {
		return "", err
	}
	for name, content := range map[string][]byte{"kine.mod": []byte(strings.Join(lines, "\n")), "kine.sum": sums} {
		if err := os.WriteFile(filepath.Join(modules, name), content, 0o600); err != nil {
			return "", err
		}
	}
	download := exec.Command("go", "list", "-deps", "-buildvcs=false", "-f", "{{/* only errors */}}",
		"-modfile", filepath.Join(modules, "kine.mod"), "-tags", r.tags, ".")
	download.Dir, download.Env = source, append(os.Environ(), "CGO_ENABLED=0")
	if out, err := download.CombinedOutput(); err != nil {
		return "", fmt.Errorf("%w: %w\n%s", errNoModules, err, out)
	}
	// Building may take longer than the timeout of the other tests in this package.
	cmd := exec.Command("nice", "-n", "19", "go", "build", "-buildvcs=false", "-trimpath", "-ldflags", "-s -w",
		"-modfile", filepath.Join(modules, "kine.mod"), "-tags", r.tags, "-o", path, ".")
	cmd.Dir, cmd.Env = source, append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build kine %s: %w\n%s", r.version, err, out)
	}
	return path, nil
}

// startRelease starts a release on the place's table, as a process.
func (p *place) startRelease(t *testing.T, r release) *running {
	t.Helper()
	cmd := exec.Command(r.binary(t), "--dsn", p.pg.DSN(p.database))
	stdin, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	var stderr strings.Builder
	cmd.Stderr = &stderr
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	end := func() {
		_ = stdin.Close() // stops it
		_, _ = io.Copy(io.Discard, stdout)
		_ = cmd.Wait() // it prints nothing more
	}
	address, err := bufio.NewReader(stdout).ReadString('\n')
	if err != nil {
		end()
		t.Fatalf("kine %s: %v\n%s", r.version, err, stderr.String())
	}
	return p.connect("kine "+r.version, strings.TrimSpace(address), end)
}
