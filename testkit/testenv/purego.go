package testenv

import (
	"syscall"
	"testing"
)

// PureGo skips the test in a binary that links C, where a system call can't reach all threads. The
// race detector links C, and so does a plain go test where gcc is installed. The product doesn't.
func PureGo(t testing.TB) {
	t.Helper()
	if _, _, errno := syscall.AllThreadsSyscall(syscall.SYS_GETPID, 0, 0, 0); errno == syscall.ENOTSUP {
		t.Skip("needs CGO_ENABLED=0")
	}
}
