package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sync/errgroup"

	"kineshim/integration/harness/cluster"
)

// shim is a whole cluster of kineshim: two data nodes and a witness.
type shim struct {
	c        *cluster.Cluster
	binaries cluster.Binaries
	settings map[string]string // PostgreSQL's
	// extra has more lines of configuration, by node.
	extra map[string]string
}

func startKineshim(ctx context.Context, dir, binDir string, settings map[string]string) (system, error) {
	binaries, err := cluster.BinariesIn(binDir)
	if err != nil {
		return nil, err
	}
	h := &shim{binaries: binaries, settings: map[string]string{}}
	maps.Copy(h.settings, settings)
	err = h.start(ctx, dir)
	if h.c == nil {
		return nil, err
	}
	return h, err
}

// start creates the cluster, or opens it again with the current settings.
func (h *shim) start(ctx context.Context, dir string) error {
	settings, err := json.Marshal(h.settings)
	if err != nil {
		return err
	}
	shared := fmt.Sprintf("postgres: {settings: %s}\n", settings)
	c, err := cluster.New(ctx, dir, cluster.Options{Binaries: h.binaries,
		Extra: map[string]string{cluster.A: shared + h.extra[cluster.A], cluster.B: shared + h.extra[cluster.B]}})
	if err != nil {
		return err
	}
	h.c = c
	if err := c.StartAll(ctx); err != nil {
		return err
	}
	return c.WaitArmed(ctx)
}

func startWithBackup(ctx context.Context, dir string) (system, error) {
	s, err := startKineshim(ctx, dir, os.Getenv(cluster.BinDirEnv), nil)
	if err != nil {
		return s, err
	}
	to := dir + "-backup"
	if err := cmp.Or(os.Mkdir(to, 0o777), os.Chmod(to, 0o777)); err != nil { // for the nodes' user
		return s, err
	}
	return s, s.(*shim).shimctl(ctx, "backup", "setup", to, "--same-disk")
}

func (h *shim) address(ctx context.Context) (string, error) {
	primary, err := h.c.WaitPrimary(ctx)
	return fmt.Sprintf("127.0.0.1:%d", h.c.ClientPort(primary)), err
}

func (h *shim) other(ctx context.Context) (string, func(), error) {
	primary, err := h.c.WaitPrimary(ctx)
	return fmt.Sprintf("127.0.0.1:%d", h.c.ClientPort(cluster.Other(primary))), nil, err
}

func (h *shim) processes() map[string][]int {
	out := map[string][]int{}
	for _, node := range cluster.Nodes {
		database := h.c.PostgresPIDs(node)
		if len(database) > 0 {
			out["PostgreSQL "+node] = database
		}
		out["node "+node] = slices.DeleteFunc(h.c.PIDs(node), func(pid int) bool { return slices.Contains(database, pid) })
	}
	return out
}

// problem returns why the cluster isn't armed, because commits may then not wait for the standby.
func (h *shim) problem(ctx context.Context) string {
	s, err := h.c.Status(ctx, h.c.Primary(ctx))
	switch {
	case err != nil:
		return err.Error()
	case !s.GetArmed():
		return "not armed: " + strings.Join(s.GetNotArmed(), "; ")
	}
	return ""
}

// kill freezes all members first, so that none notices the loss of another.
func (h *shim) kill() (err error) {
	for _, strike := range []func(string) error{h.c.FreezeNode, h.c.KillNode} {
		for _, node := range cluster.Nodes {
			err = errors.Join(err, strike(node))
		}
	}
	return err
}

func (h *shim) restart(ctx context.Context) (string, error) {
	return fmt.Sprintf("127.0.0.1:%d", h.c.ClientPort(cluster.A)), h.c.StartAll(ctx)
}

func (h *shim) signalLeader(ctx context.Context, signal syscall.Signal) (restart func() error, _ error) {
	primary, err := h.c.WaitPrimary(ctx)
	if err != nil {
		return nil, err
	}

	restart = func() error {
		if err := h.c.KillNode(primary); err != nil {
			return err
		}
		return h.c.Start(ctx, primary)
	}
	switch signal {
	case syscall.SIGSTOP:
		return restart, h.c.FreezeNode(primary)
	case syscall.SIGTERM:
		return func() error { return h.c.Start(ctx, primary) }, h.c.Stop(ctx, primary)
	}
	return restart, h.c.KillNode(primary)
}

func (h *shim) moveLeader(ctx context.Context) error {
	primary, err := h.c.WaitPrimary(ctx)
	if err != nil {
		return err
	}
	return h.c.Switchover(ctx, cluster.Other(primary))
}

func (h *shim) stop(ctx context.Context) error {
	var stopping errgroup.Group
	for _, node := range cluster.Nodes {
		stopping.Go(func() error { return h.c.Stop(ctx, node) })
	}
	return stopping.Wait()
}

// defragment needs one call for both servers.
func (h *shim) defragment(ctx context.Context) error {
	address, err := h.address(ctx)
	if err != nil {
		return err
	}
	return defragmentAt(ctx, address)
}

// shimctl runs a command on the primary.
func (h *shim) shimctl(ctx context.Context, args ...string) error {
	primary, err := h.c.WaitPrimary(ctx)
	if err != nil {
		return err
	}
	args = append([]string{"--socket", h.c.SocketPath(primary)}, args...)
	return runCommand(exec.CommandContext(ctx, h.binaries.Shimctl, args...))
}

// runCommand adds the output to an error.
func runCommand(cmd *exec.Cmd) error {
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", filepath.Base(cmd.Path), err, out)
	}
	return nil
}

// close leaves the directory, which is part of the bench's directory.
func (h *shim) close() error { return h.c.Abandon() }
