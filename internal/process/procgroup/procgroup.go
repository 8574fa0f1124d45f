// Package procgroup runs an operator's program so that none of its processes outlive it.
package procgroup

import (
	"errors"
	"os/exec"
	"runtime"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"kineshim/internal/fsutil"
)

// Run is like cmd.Run, for a command from exec.CommandContext. The command and its children are
// killed when the context is done, and the children also when the command exits.
func Run(cmd *exec.Cmd) error {
	if err := fsutil.ProbeProgram(cmd.Path); err != nil {
		return err
	}
	// The child gets its death signal when the thread that started it exits.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Setpgid, cmd.SysProcAttr.Pdeathsig = true, syscall.SIGKILL
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = time.Second // for children that have left the process group and keep the output open
	if err := cmd.Start(); err != nil {
		return err
	}
	awaitExit(cmd.Process.Pid)
	_ = cmd.Cancel() // kill leftover children before Wait, after which the PID can be reused
	if err := cmd.Wait(); !errors.Is(err, exec.ErrWaitDelay) {
		return err
	}
	return nil
}

// awaitExit returns when the child has exited, without reaping it.
func awaitExit(pid int) {
	for {
		err := unix.Waitid(unix.P_PID, pid, nil, unix.WEXITED|unix.WNOWAIT, nil)
		if !errors.Is(err, unix.EINTR) {
			return
		}
	}
}

// Output keeps the beginning of what a command prints.
type Output struct {
	// Limit is in bytes.
	Limit int
	kept  []byte
}

func (o *Output) Write(p []byte) (int, error) {
	o.kept = append(o.kept, p[:min(len(p), o.Limit-len(o.kept))]...)
	return len(p), nil
}

func (o *Output) String() string { return string(o.kept) }
