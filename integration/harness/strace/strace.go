// Package strace imitates a slow disk, by delaying the system calls of a running process.
package strace

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"time"

	"kineshim/testkit/program"
	"kineshim/testkit/wait"
)

// attachTimeout allows for a busy machine.
const attachTimeout = time.Minute

// Delay delays the calls, such as "fsync,fdatasync", of a process and its threads, but not those of the
// programs that it starts. It returns once strace is attached.
func Delay(ctx context.Context, pid int, calls string, by time.Duration) (restore func(), err error) {
	tracer := exec.Command("strace", "-f", "--detach-on=execve", "-qq", "-o", os.DevNull,
		"-e", "trace="+calls, "-e", "signal=none",
		"-e", fmt.Sprintf("inject=%s:delay_exit=%d", calls, by.Microseconds()), "-p", strconv.Itoa(pid))
	if err := tracer.Start(); err != nil {
		return nil, err
	}
	restore = func() {
		_ = tracer.Process.Signal(syscall.SIGTERM) // it may have exited with its process
		_ = tracer.Wait()
	}

	ctx, cancel := context.WithTimeout(ctx, attachTimeout)
	defer cancel()
	err = wait.Until(ctx, "strace is attached", func() string {
		tracerPID, err := program.Number(pid, "status", "TracerPid:")
		if tracerPID != int64(tracer.Process.Pid) {
			return fmt.Sprintf("the tracer of process %d is %d: %v", pid, tracerPID, err)
		}
		return ""
	})
	if err != nil {
		restore()
		return nil, err
	}
	return restore, nil
}
