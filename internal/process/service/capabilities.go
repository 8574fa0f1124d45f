package service

import (
	"fmt"
	"log/slog"
	"syscall"

	"golang.org/x/sys/unix"
)

// ClearAmbientCapabilities clears the ambient capabilities of all threads, so that children don't
// inherit them. Capabilities that systemd grants with AmbientCapabilities= survive every exec
// (capabilities(7)), and PostgreSQL must not be able to change this machine's addresses. The
// process itself keeps its capabilities. Call it before starting any program.
func ClearAmbientCapabilities(log *slog.Logger) {
	if err := clearAmbient(); err != nil {
		log.Warn("child processes, including PostgreSQL, may inherit this process's capabilities", "error", err)
	}
}

// clearAmbient fails with ENOTSUP in a program that links C, where it can't reach all threads.
func clearAmbient() error {
	_, _, errno := syscall.AllThreadsSyscall6(unix.SYS_PRCTL, unix.PR_CAP_AMBIENT,
		unix.PR_CAP_AMBIENT_CLEAR_ALL, 0, 0, 0, 0)
	if errno != 0 {
		return fmt.Errorf("clear the ambient capabilities: %w", errno)
	}
	return nil
}
