package testenv

import (
	"flag"
	"os"
	"runtime"
	"strconv"
	"testing"
)

// These variables, set to 1, turn on the tests that a plain go test skips. The Makefile sets the
// first for every target. The second implies the first.
const (
	slowVariable = "KINESHIM_SLOW"
	longVariable = "KINESHIM_LONG"
)

// Slow makes a test opt-in. The reason is a phrase such as "creates network namespaces".
func Slow(t testing.TB, why string) {
	t.Helper()
	if !isSlow() {
		t.Skipf("%s: run make test-all, or set %s=1 and omit -short", why, slowVariable)
	}
}

// Cluster is Slow for a test with a cluster of real processes. CI runs only a sample of those, so
// the test names the make target that runs it.
func Cluster(t testing.TB, target string) {
	t.Helper()
	if !isSlow() {
		t.Skipf("starts a cluster: run make %s, or set %s=1 and omit -short", target, slowVariable)
	}
}

// Long skips a test that takes too long for CI. target is the make target that runs it.
func Long(t testing.TB, target string) {
	t.Helper()
	if !IsLong() {
		t.Skipf("a long test: run make %s, or set %s=1", target, longVariable)
	}
}

// IsLong reports whether tests run all of their cases, at their full length.
func IsLong() bool { return os.Getenv(longVariable) == "1" }

// Seeds returns how many of a random test's n seeds to run: all, or with -short the first quarter.
func Seeds(n uint64) uint64 {
	if testing.Short() {
		return (n + 3) / 4
	}
	return n
}

func isSlow() bool {
	return !testing.Short() && (IsLong() || os.Getenv(slowVariable) == "1")
}

// waitingTestsPerCPU leaves enough CPU time for tests that hold elections in real time.
const waitingTestsPerCPU = 3

// MostlyWaiting raises the default of -parallel, for a package whose parallel tests spend their
// time waiting. Call it from TestMain, before the flags are parsed.
func MostlyWaiting() {
	parallel := strconv.Itoa(waitingTestsPerCPU * runtime.GOMAXPROCS(0))
	if err := flag.Set("test.parallel", parallel); err != nil {
		panic(err) // not a test binary
	}
}
