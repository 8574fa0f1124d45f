package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/procfs"

	"kineshim/testkit/program"
)

// stopWithin is the timeout for a clean stop: the systemd unit's.
const stopWithin = 90 * time.Second

func (c *Cluster) process(node string) *program.Child {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.processes[node]
}

// Running reports whether the node's kineshim or raftwitness is running. A frozen one counts.
func (c *Cluster) Running(node string) bool {
	p := c.process(node)
	return p != nil && p.Running()
}

// PID is that of the node's kineshim or raftwitness; 0 if it isn't running.
func (c *Cluster) PID(node string) int {
	if p := c.process(node); p != nil && p.Running() {
		return p.PID
	}
	return 0
}

// Exited is closed when the node's process exits; nil if it never started.
func (c *Cluster) Exited(node string) <-chan struct{} {
	if p := c.process(node); p != nil {
		return p.Done
	}
	return nil
}

// Start starts the node's process. It doesn't wait until the node serves.
func (c *Cluster) Start(ctx context.Context, node string) error {
	if c.Running(node) {
		return fmt.Errorf("start %s: already running", node)
	}
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("start %s: %w", node, err)
	}
	cmd, err := c.serviceCommand(node)
	if err != nil {
		return fmt.Errorf("start %s: %w", node, err)
	}
	cmd.Dir, cmd.Env = c.dir, append(os.Environ(), c.opts.Env[node]...)
	if c.opts.UnpacedScrubs {
		cmd.Env = append(cmd.Env, "KINESHIM_TEST_UNPACED_SCRUBS=1")
	}
	if node == c.opts.AlwaysRewinds {
		cmd.Env = append(cmd.Env, "KINESHIM_TEST_ALWAYS_REWINDS=1")
	}

	p, err := program.StartLogged(cmd, c.LogPath(node), func() error { return c.enterService(node) })
	if err != nil {
		return fmt.Errorf("start %s: %w", node, err)
	}
	c.mu.Lock()
	c.processes[node] = p
	c.mu.Unlock()
	c.opts.Log.Info("started", "node", node, "pid", p.PID)
	return nil
}

// Stop stops the node cleanly. If that takes too long, it kills the node and returns an error.
func (c *Cluster) Stop(ctx context.Context, node string) error {
	p := c.process(node)
	if p == nil || !p.Running() {
		return fmt.Errorf("stop %s: not running", node)
	}
	if err := syscall.Kill(p.PID, syscall.SIGTERM); err != nil {
		return fmt.Errorf("stop %s: %w", node, err)
	}
	ctx, cancel := context.WithTimeout(ctx, stopWithin)
	defer cancel()
	begun := time.Now()
	if err := p.Wait(ctx); err != nil {
		return errors.Join(fmt.Errorf("stop %s: %w", node, err), c.KillNode(node))
	}
	c.opts.Log.Info("stopped", "node", node, "took", time.Since(begun).Round(time.Millisecond))
	return nil
}

// PIDs are the node's own process, its descendants, and PostgreSQL's processes, in this order.
func (c *Cluster) PIDs(node string) []int {
	var out []int
	if pid := c.PID(node); pid != 0 {
		out = append([]int{pid}, descendants(pid)...)
	}
	for _, pid := range c.PostgresPIDs(node) {
		if !slices.Contains(out, pid) {
			out = append(out, pid)
		}
	}
	return out
}

// PostgresPIDs are the processes whose working directory is the node's pgdata.
func (c *Cluster) PostgresPIDs(node string) []int { return program.In(c.pgdata(node)) }

// Find returns one of the node's processes: main is kineshim or raftwitness itself, postmaster
// PostgreSQL's first one, backend one of the engine's, and commit one of those that waits for the
// standby. deathwatch is kineshim's, and all others are PostgreSQL's, named as in ps: walsender,
// checkpointer and so on.
func (c *Cluster) Find(node, process string) (int, error) {
	if process == "postmaster" {
		return c.postmaster(node)
	}
	if pid := c.PID(node); process == "main" && pid != 0 {
		return pid, nil
	}
	for _, pid := range c.PIDs(node) {
		title := commandLine(pid)
		ofPostgres := strings.HasPrefix(title, "postgres: ")
		ofEngine := ofPostgres && strings.Contains(title, " kubernetes ")
		switch {
		case process == "deathwatch" && strings.HasSuffix(title, " deathwatch"),
			process == "backend" && ofEngine,
			process == "commit" && ofEngine && strings.Contains(title, " waiting for "),
			ofPostgres && strings.Contains(title, ": "+process):
			return pid, nil
		}
	}
	return 0, fmt.Errorf("node %s has no %s", node, process)
}

func (c *Cluster) postmaster(node string) (int, error) {
	b, err := os.ReadFile(filepath.Join(c.pgdata(node), "postmaster.pid"))
	if err != nil {
		return 0, err
	}
	first, _, _ := strings.Cut(string(b), "\n")
	pid, err := strconv.Atoi(strings.TrimSpace(first))
	if err != nil || !slices.Contains(c.PostgresPIDs(node), pid) {
		return 0, fmt.Errorf("the postmaster of %s, %q, is not running", node, first)
	}
	return pid, nil
}

func descendants(pid int) []int {
	children := map[int][]int{}
	all, _ := procfs.AllProcs()
	for _, p := range all {
		if s, err := p.Stat(); err == nil {
			children[s.PPID] = append(children[s.PPID], p.PID)
		}
	}
	out := slices.Clone(children[pid])
	for i := 0; i < len(out); i++ {
		out = append(out, children[out[i]]...)
	}
	return out
}

// state is the process state as in ps. Empty: there is no such process.
func state(pid int) string {
	p, _ := procfs.NewProc(pid)
	s, _ := p.Stat() // empty if it has exited
	return s.State
}

func commandLine(pid int) string {
	p, _ := procfs.NewProc(pid)
	words, _ := p.CmdLine() // none if it has exited
	return strings.Join(words, " ")
}
