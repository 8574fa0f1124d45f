package testenv

import (
	"os/exec"
	"runtime"
	"syscall"
	"testing"
)

// PrivateNetwork moves the test's goroutine, and the programs that it starts, into a new network namespace.
// It runs a shell script there. The thread ends with the test.
func PrivateNetwork(t testing.TB, script string) {
	t.Helper()
	Root(t)
	Program(t, "ip")
	runtime.LockOSThread()
	if err := syscall.Unshare(syscall.CLONE_NEWNET); err != nil {
		Lacks(t, "network namespaces: %v", err)
	}
	if out, err := exec.Command("sh", "-ec", "ip link set lo up\n"+script).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}
