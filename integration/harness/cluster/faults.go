package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"kineshim/testkit/wait"
)

const goneWithin = 10 * time.Second

// struck records that the first round of signals has been sent.
func (c *Cluster) struck() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.struckAt.IsZero() {
		c.struckAt = time.Now()
	}
}

// Strike calls a function that sends signals. It returns the instants before the first signal and
// after the first round of them.
func (c *Cluster) Strike(strike func() error) (before, after time.Time, err error) {
	c.mu.Lock()
	c.struckAt = time.Time{}
	c.mu.Unlock()
	before = time.Now()
	err = strike()
	c.struck()
	c.mu.Lock()
	defer c.mu.Unlock()
	return before, c.struckAt, err
}

// Kill kills only the node's kineshim or raftwitness.
func (c *Cluster) Kill(node string) error { return c.kill(node, c.PID(node)) }

// KillGroup kills the process groups of kineshim and of its postmaster. Processes in a session of
// their own survive, so the deathwatch notifies the other members.
func (c *Cluster) KillGroup(node string) error {
	postmaster, err := c.postmaster(node)
	if err != nil {
		return err
	}
	return c.kill(node, -c.PID(node), -postmaster)
}

// kill kills processes, and groups given as negative numbers, and waits until the node's kineshim
// or raftwitness is gone.
func (c *Cluster) kill(node string, pids ...int) error {
	if slices.Contains(pids, 0) { // to the kernel, 0 is the caller's own group
		return fmt.Errorf("kill %s: not running", node)
	}
	c.opts.Log.Info("kill", "node", node, "pids", pids)
	for _, pid := range pids {
		if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
			return fmt.Errorf("kill %d of %s: %w", pid, node, err)
		}
	}
	c.struck()
	ctx, cancel := context.WithTimeout(context.Background(), goneWithin)
	defer cancel()
	return c.process(node).Wait(ctx)
}

// KillNode kills the node's kineshim and all processes of its PostgreSQL at once, and waits until
// they are gone. It succeeds if nothing is running.
func (c *Cluster) KillNode(node string) error {
	pids := c.PIDs(node)
	if len(pids) == 0 {
		return nil
	}
	c.opts.Log.Info("kill node", "node", node, "pids", pids)
	ctx, cancel := context.WithTimeout(context.Background(), goneWithin)
	defer cancel()
	err := wait.Until(ctx, node+" is killed", func() string {
		for _, pid := range pids {
			_ = syscall.Kill(pid, syscall.SIGKILL) // it may be gone already
		}
		if p := c.process(node); p != nil {
			_ = syscall.Kill(-p.PID, syscall.SIGKILL) // its group includes processes forked since the listing
		}
		c.struck()
		for _, pid := range c.PIDs(node) {
			if !slices.Contains(pids, pid) {
				pids = append(pids, pid)
			}
		}
		// A zombie only waits for its parent.
		pids = slices.DeleteFunc(pids, func(pid int) bool { s := state(pid); return s == "" || s == "Z" })
		if len(pids) > 0 {
			return fmt.Sprintf("still there: %v", pids)
		}
		return ""
	})
	if p := c.process(node); p != nil {
		err = errors.Join(err, p.Wait(ctx))
	}
	return err
}

// Signal sends a signal to one of the node's processes, which Find finds.
func (c *Cluster) Signal(node, process string, signal syscall.Signal) error {
	pid, err := c.Find(node, process)
	if err != nil {
		return err
	}
	c.opts.Log.Info("signal", "node", node, "process", process, "pid", pid, "signal", signal)
	return syscall.Kill(pid, signal)
}

func (c *Cluster) KillPostgres(node string) error {
	return c.Signal(node, "postmaster", syscall.SIGKILL)
}

// FreezeNode stops all processes of the node, like a paused virtual machine.
func (c *Cluster) FreezeNode(node string) error { return c.freeze(node, c.PIDs) }

// FreezeKineshim stops only the node's kineshim or raftwitness.
func (c *Cluster) FreezeKineshim(node string) error {
	return c.freeze(node, func(string) []int { return []int{c.PID(node)} })
}

// FreezePostgres stops all of the node's PostgreSQL.
func (c *Cluster) FreezePostgres(node string) error { return c.freeze(node, c.PostgresPIDs) }

// FreezeProcess stops one of the node's processes, which Find finds. Without its postmaster,
// PostgreSQL's open sessions continue, and new ones connect but get no response.
func (c *Cluster) FreezeProcess(node, process string) error {
	pid, err := c.Find(node, process)
	if err != nil {
		return err
	}
	return c.freeze(node, func(string) []int { return []int{pid} })
}

func (c *Cluster) freeze(node string, pids func(string) []int) error {
	list := pids(node)
	if len(list) == 0 || list[0] == 0 {
		return fmt.Errorf("freeze %s: nothing is running", node)
	}
	c.opts.Log.Info("freeze", "node", node, "pids", list)
	ctx, cancel := context.WithTimeout(context.Background(), goneWithin)
	defer cancel()
	for _, pid := range list {
		_ = syscall.Kill(pid, syscall.SIGSTOP) // it may be gone
	}
	c.struck()
	// Some may have been forked while the others were being stopped.
	return wait.Until(ctx, node+" is frozen", func() string {
		for _, pid := range pids(node) {
			_ = syscall.Kill(pid, syscall.SIGSTOP) // it may be gone
		}
		for _, pid := range pids(node) {
			// Z: it has exited, and its parent is stopped.
			if s := state(pid); s != "T" && s != "t" && s != "Z" && s != "" {
				return fmt.Sprintf("process %d is in state %s", pid, s)
			}
		}
		return ""
	})
}

// ThawNode resumes all frozen processes of the node.
func (c *Cluster) ThawNode(node string) error {
	pids := c.PIDs(node)
	c.opts.Log.Info("thaw", "node", node, "pids", pids)
	var errs []error
	for _, pid := range pids {
		if err := syscall.Kill(pid, syscall.SIGCONT); err != nil && !errors.Is(err, syscall.ESRCH) {
			errs = append(errs, fmt.Errorf("thaw %s: %w", node, err))
		}
	}
	return errors.Join(errs...)
}
