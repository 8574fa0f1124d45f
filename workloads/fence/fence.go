// Package fence cuts a server's power through a program that follows the protocol of ClusterLabs'
// fence agents. Only an operator switches it on again. See docs/set-up/fencing.md.
package fence

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"syscall"

	"kineshim/internal/config"
	"kineshim/internal/process/procgroup"
)

const (
	// exitOff is an agent's exit code for the status "off". Shells and argparse use it for usage
	// errors, so it proves nothing without the status line.
	exitOff = 2
	// maxOutput limits what is kept of each output stream, in bytes.
	maxOutput = 16 << 10
)

// environment is all that agents get. The service's proxy is for webhooks, and may run in a pod.
var environment = []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL=C.UTF-8"}

// Switch is one server's power switch. Each call reads the options file and runs the agent once. It
// is safe for concurrent use.
type Switch struct {
	cfg  config.Fence
	user *syscall.Credential
}

// New returns the switch for a validated configuration, and runs nothing.
func New(cfg config.Fence) Switch { return Switch{cfg: cfg} }

// As returns a switch that runs the agent as another user, which requires root.
func (s Switch) As(user *syscall.Credential) Switch {
	s.user = user
	return s
}

// Off cuts the power. After an error, the power may or may not be off. Only IsOff is proof.
func (s Switch) Off(ctx context.Context) error { return s.set(ctx, "off") }

// On restores the power. Agents need not implement it.
func (s Switch) On(ctx context.Context) error { return s.set(ctx, "on") }

func (s Switch) set(ctx context.Context, state string) error {
	r, err := s.run(ctx, state)
	if err == nil && r.code != 0 {
		err = r.failure("failed")
	}
	if err != nil {
		return fmt.Errorf("switch %s with %s: %w", state, s.cfg.Command[0], err)
	}
	return nil
}

// IsOff reads the state. It returns an error unless the switch reported either on or off.
func (s Switch) IsOff(ctx context.Context) (bool, error) {
	r, err := s.run(ctx, "status")
	if err == nil {
		on, off := slices.Contains(r.stdout, "Status: ON"), slices.Contains(r.stdout, "Status: OFF")
		if r.code == 0 && on && !off || r.code == exitOff && off && !on {
			return off, nil
		}
		err = r.failure("reported no valid state")
	}
	return false, fmt.Errorf("read the power state with %s: %w", s.cfg.Command[0], err)
}

// result is the outcome of an agent that exited by itself.
type result struct {
	code   int
	stdout []string
	// message is the agent's output without secrets.
	message string
}

func (r result) failure(what string) error {
	if r.message == "" {
		return fmt.Errorf("the agent %s (exit code %d)", what, r.code)
	}
	return fmt.Errorf("the agent %s (exit code %d): %s", what, r.code, r.message)
}

func (s Switch) run(ctx context.Context, action string) (result, error) {
	opts, err := readOptions(s.cfg.OptionsFile)
	if err != nil {
		return result{}, err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, s.cfg.Timeout, fmt.Errorf("timeout after %v", s.cfg.Timeout))
	defer cancel()
	cmd := exec.CommandContext(ctx, s.cfg.Command[0], s.cfg.Command[1:]...)
	stdout, stderr := procgroup.Output{Limit: maxOutput}, procgroup.Output{Limit: maxOutput}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(opts.input(action)), &stdout, &stderr
	cmd.Env, cmd.Dir, cmd.SysProcAttr = environment, "/", &syscall.SysProcAttr{Credential: s.user}
	err = procgroup.Run(cmd)
	if err != nil && ctx.Err() != nil {
		return result{}, fmt.Errorf("the agent was stopped: %w", context.Cause(ctx))
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); err != nil && (!ok || !exit.Exited()) {
		return result{}, err
	}
	out := lines(stdout.String())
	return result{cmd.ProcessState.ExitCode(), out, opts.summarize(slices.Concat(out, lines(stderr.String())))}, nil
}

// lines returns the lines that aren't blank. It drops one that was truncated, because that may end
// in a part of a secret.
func lines(output string) (all []string) {
	if len(output) == maxOutput {
		output = output[:strings.LastIndexByte(output, '\n')+1]
	}
	for line := range strings.Lines(output) {
		if line = strings.TrimSpace(line); line != "" {
			all = append(all, line)
		}
	}
	return all
}
