package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"kineshim/integration/harness/cluster"
)

var clockRows = []Row{
	{"36", "clock jumps by +-1 h on any node", "no effect", "A", func(t *Trial) {
		epoch := t.Epoch(t.A)
		for _, node := range cluster.Nodes {
			for _, off := range []int{1, -1, 0} { // jumps of +1 h, -2 h and +1 h
				jumps := fmt.Sprintf("the clock of %s jumps: it is now %d h off", node, off)
				began := t.Do(jumps, func() error { return setClock(t.Dir(), node, off) })
				t.OnlyServes(t.A, jumpSettles)
				t.PauseAtMost(began, stallAtMost)
				if node != t.W { // which logs nothing while nothing changes
					t.showsTime(node, time.Duration(off)*time.Hour)
				}
			}
		}
		t.sameEpoch(epoch)
	}},
	{"37", "A suspended (VM pause) for 60 s, then resumed",
		"A sees the higher epoch and answers nothing stale", "B", func(t *Trial) {
			t.failsOver("freeze-node", 2*severalLeases, failoverAtMost)
			t.Heal("freeze-node", t.A)
			t.OnlyServes(t.B, aWhile)
		}},
}

const (
	// jumpSettles is how long the row waits for ill effects after a clock jump. libfaketime reads
	// the shift once a second.
	jumpSettles    = 6 * time.Second
	clockTolerance = time.Minute
)

// showsTime checks that the node's processes have the faked time. Otherwise the row would test
// nothing.
func (t *Trial) showsTime(node string, shift time.Duration) {
	seconds := t.number(node, "SELECT extract(epoch FROM clock_timestamp())::float8")
	// kineshim writes the time to this file every few seconds, to test its disk.
	b, err := os.ReadFile(filepath.Join(t.DataDir(node), "disk-probe"))
	t.Must(err)
	written, err := time.Parse(time.RFC3339, strings.TrimSpace(string(b)))
	t.Must(err)
	for who, at := range map[string]time.Time{"PostgreSQL": time.UnixMilli(int64(seconds * 1000)), "kineshim": written} {
		if off := time.Until(at); (off - shift).Abs() > clockTolerance {
			t.Fatalf("the clock of %s on %s is %v off, want %v: the row tests nothing", who, node, off, shift)
		}
	}
}

// Only the wall clocks of the processes under test are faked, by a file for each node that says +1h
// or -1h. For PostgreSQL, libfaketime does it. kineshim and raftwitness are static, so libfaketime
// can't reach them: they are built with a changed time.Now.

func clockFile(dir, node string) string { return filepath.Join(dir, "clock-"+node) }

func setClock(dir, node string, hours int) error {
	return os.WriteFile(clockFile(dir, node), fmt.Appendf(nil, "%+dh\n", hours), 0o644)
}

// fakeClocks creates a cluster whose clocks can be set.
func fakeClocks(ctx context.Context, dir string, o *cluster.Options) error {
	const faketime = "/usr/lib/*/faketime/libfaketime.so.1"
	library, _ := filepath.Glob(faketime) // the pattern is well formed
	if len(library) == 0 {
		return fmt.Errorf("%s is missing (Debian: faketime)", faketime)
	}
	if err := errors.Join(ownPostgres(ctx, dir, o), buildWithSkew(ctx, dir, o)); err != nil {
		return err
	}
	o.Env = map[string][]string{}
	for _, node := range cluster.Nodes {
		o.Env[node] = []string{"KINESHIM_LAB_CLOCK=" + clockFile(dir, node)}
		if err := setClock(dir, node, 0); err != nil {
			return err
		}
	}
	for _, node := range cluster.DataNodes {
		files, err := ownFiles(ctx, dir, node)
		if err != nil {
			return err
		}
		// The monotonic clock stays real, and nothing is left in /dev/shm.
		server := filepath.Join(files.Programs, "postgres")
		script := fmt.Sprintf("#!/bin/sh\nexport LD_PRELOAD=%s FAKETIME_TIMESTAMP_FILE=%s FAKETIME_CACHE_DURATION=1\n"+
			"export FAKETIME_DONT_FAKE_MONOTONIC=1 DONT_FAKE_MONOTONIC=1 FAKETIME_DISABLE_SHM=1\nexec %s.real \"$@\"\n",
			library[0], clockFile(dir, node), server)
		if err := errors.Join(os.Rename(server, server+".real"), os.WriteFile(server, []byte(script), 0o755)); err != nil {
			return err
		}
	}
	return nil
}

// skewSource follows the imports of Go's package time. Now itself must not make system calls: the
// runtime calls it where none is allowed.
const skewSource = `	"sync/atomic"
	"syscall"
)

var labShift atomic.Int64 // seconds

func init() {
	if path, ok := syscall.Getenv("KINESHIM_LAB_CLOCK"); ok {
		labLook(path) // a node may boot with a wrong clock
		go func() {
			for ; ; Sleep(20 * Millisecond) {
				labLook(path)
			}
		}()
	}
}

func labLook(path string) {
	fd, err := open(path)
	if err != nil {
		return
	}
	defer closefd(fd)
	var text [16]byte // a sign, digits, and "h\n"
	if n, err := read(fd, text[:]); err == nil && n > 3 {
		hours := int64(0)
		for _, digit := range text[1 : n-2] {
			hours = 10*hours + int64(digit-'0')
		}
		if text[0] == '-' {
			hours = -hours
		}
		labShift.Store(hours * 3600)
	}
}
`

// buildWithSkew builds the binaries with a time.Now that adds the shift.
func buildWithSkew(ctx context.Context, dir string, o *cluster.Options) error {
	const now, lastImport = "	sec, nsec, mono := runtimeNow()\n", "	_ \"unsafe\" // for go:linkname\n"
	root, err := exec.CommandContext(ctx, "go", "env", "GOROOT").Output()
	if err != nil {
		return fmt.Errorf("build with a skewed clock: %w", err)
	}
	tools := filepath.Join(dir, "clock")
	if err := os.Mkdir(tools, 0o755); err != nil {
		return err
	}

	// Go refuses overlays for paths in the module cache, where a downloaded toolchain is.
	goroot := filepath.Join(tools, "go")
	if err := os.Symlink(strings.TrimSpace(string(root)), goroot); err != nil {
		return err
	}
	overlay, err := cluster.Overlay(goroot, tools,
		cluster.Replacement{File: "src/time/time.go", Old: now, New: now + "	sec += labShift.Load()\n"},
		cluster.Replacement{File: "src/time/time.go", Old: lastImport + ")\n", New: lastImport + skewSource})
	if err != nil {
		return err
	}

	o.Binaries, err = cluster.BuildWithRoot(ctx, goroot, tools, "-overlay", overlay)
	return err
}
