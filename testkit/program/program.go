// Package program has what all test commands share: they exit when interrupted, and the servers
// that they start exit with them.
package program

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"syscall"
	"time"
)

// Main runs a command with the process's arguments, and exits with 1 if it fails. Its context is
// canceled on Ctrl-C and SIGTERM; a second signal terminates the process immediately, and all
// children with it.
func Main(name string, run func(ctx context.Context, args []string, out io.Writer) error) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop)
	if err := run(ctx, os.Args[1:], os.Stdout); err != nil {
		if !errors.Is(err, flag.ErrHelp) {
			fmt.Fprintf(os.Stderr, "%s: %v\n", name, err)
		}
		os.Exit(1)
	}
}

// Child is a process that dies with this one.
type Child struct {
	PID int
	// Done is closed when it has exited.
	Done chan struct{}
}

// StartLogged is Start for a command that appends its output to a file.
func StartLogged(cmd *exec.Cmd, path string, enter func() error) (*Child, error) {
	log, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	cmd.Stdout, cmd.Stderr = log, log
	return Start(cmd, enter)
}

// Start starts a command in a process group of its own.
//
// The kernel kills the command when the thread that started it dies, so a goroutine holds that
// thread until the command has exited. The thread first calls enter, unless it is nil, which may
// move it into the command's network namespace.
func Start(cmd *exec.Cmd, enter func() error) (*Child, error) {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
	}
	c := &Child{Done: make(chan struct{})}
	started := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked: the thread exits with the goroutine
		var err error
		if enter != nil {
			err = enter()
		}
		if err == nil {
			err = cmd.Start()
		}
		if err != nil {
			started <- err
			return
		}
		c.PID = cmd.Process.Pid
		started <- nil
		_ = cmd.Wait() // its log says why it exited
		close(c.Done)
	}()
	return c, <-started
}

// Running reports whether the process is still running.
func (c *Child) Running() bool {
	select {
	case <-c.Done:
		return false
	default:
		return true
	}
}

// Wait waits until the process has exited.
func (c *Child) Wait(ctx context.Context) error {
	select {
	case <-c.Done:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("process %d has not exited: %w", c.PID, ctx.Err())
	}
}

// KillAll kills the processes that list returns, until there are none.
func KillAll(list func() []int, within time.Duration) error {
	for deadline := time.Now().Add(within); ; time.Sleep(10 * time.Millisecond) {
		left := list()
		if len(left) == 0 {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("processes survive a kill: %v", left)
		}
		for _, pid := range left {
			_ = syscall.Kill(pid, syscall.SIGKILL) // it may be gone
		}
	}
}

// Stop asks the process to exit, and kills it if that takes longer than the given time.
func (c *Child) Stop(within time.Duration) error {
	for _, s := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		_ = syscall.Kill(c.PID, s) // it may be gone
		select {
		case <-c.Done:
			return nil
		case <-time.After(within):
		}
	}
	return fmt.Errorf("process %d survives a kill", c.PID)
}
