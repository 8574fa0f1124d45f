package service

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"kineshim/testkit/testenv"
)

// childEnv makes the test binary a process that raises its priority and prints the result.
const childEnv = "PRIORITY_TEST_CHILD"

func child() {
	// Threads that are there before, and one that comes after.
	block := make(chan struct{})
	for range 4 {
		go func() { runtime.LockOSThread(); <-block }()
	}
	runtime.Gosched()
	RaisePriority(slog.New(slog.NewTextHandler(os.Stdout, nil)))
	for range 4 {
		go func() { runtime.LockOSThread(); <-block }()
	}
	runtime.Gosched()
	entries, _ := os.ReadDir("/proc/self/task")
	for _, e := range entries {
		var tid int
		fmt.Sscan(e.Name(), &tid)
		p, err := unix.Getpriority(unix.PRIO_PROCESS, tid)
		fmt.Println("thread", 20-p, err)
	}
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), childEnv+"=grandchild")
	out, err := cmd.CombinedOutput()
	fmt.Println(strings.TrimSpace(string(out)), err)
}

// run returns the output of the child, which wrap starts with its own niceness.
func run(t *testing.T, wrap ...string) string {
	t.Helper()
	args := append(wrap, os.Args[0])
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env = append(os.Environ(), childEnv+"=child")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return string(out)
}

func TestEveryThreadAndEveryChildIsRaised(t *testing.T) {
	testenv.RootWith(t, testenv.SysNice)
	out := run(t)
	if !strings.Contains(out, "is raised") || strings.Count(out, "thread -10") < 5 ||
		strings.Count(out, "thread") != strings.Count(out, "thread -10") {
		t.Errorf("not all are raised:\n%s", out)
	}
	if !strings.Contains(out, "grandchild -10") {
		t.Errorf("what it starts is not raised:\n%s", out)
	}
}

func TestRaisePriority_KeepsHigherPriority(t *testing.T) {
	testenv.RootWith(t, testenv.SysNice)
	if out := run(t, "nice", "-n", "-40"); !strings.Contains(out, "already high") || strings.Contains(out, "thread -10") {
		t.Errorf("a niceness of -20 is changed:\n%s", out)
	}
}

func TestRaisePriority_LogsMissingPermission(t *testing.T) {
	testenv.RootWith(t, testenv.SysNice)
	testenv.Program(t, "setpriv")
	out := run(t, "setpriv", "--reuid=65534", "--bounding-set=-all", "--inh-caps=-all", "--")
	if !strings.Contains(out, "could not be raised") || strings.Contains(out, "-10 <nil>") {
		t.Errorf("%s", out)
	}
}

func TestRaiseAll_FindsNewThreads(t *testing.T) {
	dir := t.TempDir()
	begin := func(tid int) {
		if err := os.WriteFile(filepath.Join(dir, fmt.Sprint(tid)), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	begin(1)
	begin(2)
	var got []int
	err := raiseAll(dir, func(tid int) error {
		got = append(got, tid)
		if tid < 6 {
			begin(tid + 2) // started before its parent was raised
		}
		if tid == 3 {
			return unix.ESRCH
		}
		return nil
	})
	if err != nil || len(got) != 7 {
		t.Errorf("raised %v: %v", got, err)
	}
	if err := raiseAll(dir, func(int) error { return unix.EACCES }); !errors.Is(err, unix.EACCES) {
		t.Errorf("a refusal: %v", err)
	}
	next := 10
	if err := raiseAll(dir, func(int) error { begin(next); next++; return nil }); err == nil {
		t.Error("threads without end are raised")
	}
}

func TestRaiseRemaining_RaisesLateThreads(t *testing.T) {
	dir := t.TempDir()
	nices := map[int]int{11: 0, 12: niceness, 13: niceness - 5, 14: 5, 15: 0}
	for tid := range nices {
		if err := os.Mkdir(filepath.Join(dir, fmt.Sprint(tid)), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	of := func(tid int) (int, error) {
		if tid == 15 { // it has ended
			return 0, unix.ESRCH
		}
		return nices[tid], nil
	}
	n, err := raiseRemaining(dir, of, func(tid int) error { nices[tid] = niceness; return nil })
	if err != nil || n != 2 || nices[11] != niceness || nices[13] != niceness-5 || nices[14] != niceness {
		t.Errorf("%d, %v: %v", n, err, nices)
	}
	if n, err := raiseRemaining(dir, of, func(int) error { t.Error("raised again"); return nil }); n != 0 || err != nil {
		t.Errorf("again: %d, %v", n, err)
	}
	if _, err := raiseRemaining(dir, func(int) (int, error) { return 0, nil },
		func(int) error { return unix.EPERM }); !errors.Is(err, unix.EPERM) {
		t.Errorf("refused: %v", err)
	}
}
