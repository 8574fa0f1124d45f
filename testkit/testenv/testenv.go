// Package testenv is what tests of any package need from the machine that runs them: checks for
// root and programs, polling, and TCP ports. Only tests and their fixtures import it, and it imports
// only the standard library.
//
// The message of a test that is left to another target says "run make TARGET". make test doesn't
// count such a test as skipped.
package testenv

import (
	"fmt"
	"os"
	"os/exec"
	"testing"
)

// strictVariable, set to 1, says that the machine is meant to have everything that tests need.
const strictVariable = "KINESHIM_TEST_STRICT"

func isStrict() bool { return os.Getenv(strictVariable) == "1" }

// Lacks skips the test because this machine lacks root, a program or a kernel feature. The message
// completes "needs ...". With KINESHIM_TEST_STRICT=1 it fails the test instead.
//
// It is for what root on a fresh Debian has or can install. A test that is opt-in, or that depends
// on the kernel's version, calls t.Skip.
func Lacks(t testing.TB, format string, args ...any) {
	t.Helper()
	what := fmt.Sprintf(format, args...)
	if isStrict() {
		t.Fatalf("needs %s (%s=1 forbids skipping)", what, strictVariable)
	}
	t.Skipf("needs %s", what)
}

// Root calls Lacks unless the test runs as root. With -short it skips even for root, so that make
// test is the same for everyone. KINESHIM_TEST_STRICT=1 overrides that, for the race detector.
func Root(t testing.TB) {
	t.Helper()
	if testing.Short() && !isStrict() {
		t.Skipf("needs root: run make test-all, or omit -short")
	}
	if os.Geteuid() != 0 {
		Lacks(t, "root")
	}
}

// Program returns the path of a program in PATH, or calls Lacks.
func Program(t testing.TB, name string) string {
	t.Helper()
	path, err := exec.LookPath(name)
	if err != nil {
		Lacks(t, "the program %s", name)
	}
	return path
}
