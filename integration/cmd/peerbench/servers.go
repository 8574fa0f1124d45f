package main

import (
	"context"
	"debug/buildinfo"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"kineshim/integration/harness/audit"
	"kineshim/integration/harness/cluster"
	"kineshim/testkit/program"
	"kineshim/testkit/testenv"
	"kineshim/testkit/wait"
)

const (
	// startWithin is the timeout for the start of a system.
	startWithin = 90 * time.Second
	// askWithin is the timeout for one status request.
	askWithin = 2 * time.Second
	// stopWithin is the timeout for a server's clean stop, after which it is killed.
	stopWithin = 5 * time.Second
)

// servers are the processes of a system, by name.
type servers map[string]*program.Child

// start starts a program that `make bench` has built, and that logs to a file in the directory.
func (s servers) start(dir, name, binary string, args ...string) error {
	cmd := exec.Command(filepath.Join(os.Getenv(cluster.BinDirEnv), binary), args...)
	child, err := program.StartLogged(cmd, filepath.Join(dir, name+".log"), nil)
	if err != nil {
		return fmt.Errorf("start %s: %w", name, err)
	}
	s[name] = child
	return nil
}

// signal implements failable.signalLeader for one server, which start starts.
func (s servers) signal(
	ctx context.Context, name string, signal syscall.Signal, start func() error,
) (restart func() error, _ error) {
	child := s[name]
	restart = func() error {
		if err := killChild(child); err != nil {
			return err
		}
		return start()
	}

	if signal == syscall.SIGTERM {
		return restart, terminate(ctx, child)
	}
	return restart, syscall.Kill(child.PID, signal)
}

// terminate waits for a clean exit.
func terminate(ctx context.Context, child *program.Child) error {
	if err := syscall.Kill(child.PID, syscall.SIGTERM); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, startWithin)
	defer cancel()
	return child.Wait(ctx)
}

func killChild(child *program.Child) error {
	return program.KillAll(func() []int {
		if child.Running() {
			return []int{child.PID}
		}
		return nil
	}, stopWithin)
}

// versionsIn names the versions of these modules in a program that `make bench` has built.
func versionsIn(binary string, modules ...string) (string, error) {
	info, err := buildinfo.ReadFile(filepath.Join(os.Getenv(cluster.BinDirEnv), binary))
	if err != nil {
		return "", err
	}

	var found []string
	for _, module := range append([]*debug.Module{&info.Main}, info.Deps...) {
		if slices.Contains(modules, module.Path) {
			found = append(found, module.Path+" "+module.Version)
		}
	}
	return strings.Join(found, ", "), nil
}

func (s servers) processes() map[string][]int {
	out := map[string][]int{}
	for name, child := range s {
		out[name] = []int{child.PID}
	}
	return out
}

func (s servers) close() (err error) {
	for _, child := range s {
		err = errors.Join(err, child.Stop(stopWithin))
	}
	return err
}

// status requests the etcd API's status from a server.
func status(ctx context.Context, address string) (*clientv3.StatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()
	c, err := audit.Dial("http://" + address)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return c.Status(ctx, address)
}

// unhealthy returns why one of the servers can't be relied on, or "".
func unhealthy(ctx context.Context, addresses ...string) string {
	for _, address := range addresses {
		s, err := status(ctx, address)
		if err != nil {
			return err.Error()
		}
		if len(s.Errors) > 0 { // no leader, for example
			return fmt.Sprintf("%s: %v", address, s.Errors)
		}
	}
	return ""
}

func waitServing(ctx context.Context, addresses ...string) error {
	ctx, cancel := context.WithTimeout(ctx, startWithin)
	defer cancel()
	return wait.Until(ctx, "the servers answer", func() string { return unhealthy(ctx, addresses...) })
}

// freeAddresses reserves ports of 127.0.0.1.
func freeAddresses(n int) ([]string, error) {
	var out []string
	for range n {
		port, err := testenv.ReservePort(0)
		if err != nil {
			return nil, err
		}
		out = append(out, fmt.Sprintf("127.0.0.1:%d", port))
	}
	return out, nil
}
