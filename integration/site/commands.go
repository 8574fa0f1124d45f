package site

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"kineshim/internal/process/service"
	"kineshim/testkit/wait"
)

const (
	// commandTimeout is enough for an upgrade of Debian on a busy machine.
	commandTimeout = 20 * time.Minute
	// awaitTimeout is enough for Kubernetes to start, or to notice a dead node.
	awaitTimeout = 3 * time.Minute
	retryEvery   = 500 * time.Millisecond
)

// execute runs a command in root's shell, with set -e and pipefail, and returns all of its output.
func (h *Host) execute(command, input string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), commandTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, h.site.script(), h.Name, command)
	cmd.Stdin, cmd.WaitDelay = strings.NewReader(input), time.Second
	out, err := cmd.CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

// report logs a command's result, and returns its exit code.
func (h *Host) report(command, out string, err error) int {
	h.site.t.Helper()
	const shownLines = 40
	lines := strings.Split(out, "\n")
	if len(lines) > shownLines {
		lines = append([]string{"..."}, lines[len(lines)-shownLines:]...)
	}
	h.site.Logf("%s# %s", h.Name, strings.TrimSpace(command+"\n"+strings.Join(lines, "\n")))
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return exit.ExitCode()
	}
	h.site.must(err)
	return 0
}

// Try runs a shell command as root, and returns its output and exit code.
func (h *Host) Try(command string) (string, int) {
	h.site.t.Helper()
	out, err := h.execute(command, "")
	return out, h.report(command, out, err)
}

// Run is Try for a command that must succeed, and print each of the given texts.
func (h *Host) Run(command string, prints ...string) string {
	h.site.t.Helper()
	return h.Start(command, prints...)()
}

// Start is Run in the background. The result waits for the command.
func (h *Host) Start(command string, prints ...string) (result func() string) {
	return h.startWithInput(command, "", prints)
}

// Type is Run in a terminal, at which the user types the given lines.
func (h *Host) Type(lines, command string, prints ...string) string {
	h.site.t.Helper()
	terminal := "SHELL=/bin/bash script --quiet --return --command " + service.ShellQuote(command) + " /dev/null"
	return h.startWithInput(terminal, lines+"\n", prints)()
}

func (h *Host) startWithInput(command, input string, prints []string) func() string {
	var (
		out string
		err error
	)
	done := make(chan struct{})
	go func() {
		defer close(done)
		out, err = h.execute(command, input)
	}()
	return func() string {
		h.site.t.Helper()
		<-done
		if code := h.report(command, out, err); code != 0 {
			h.site.t.Fatalf("exit code %d", code)
		}
		h.site.must(contains(out, prints))
		return out
	}
}

// Until repeats a command until it succeeds, and prints each of the given texts.
func (h *Host) Until(command string, prints ...string) string {
	h.site.t.Helper()
	out := h.until(command, prints...)
	h.report(command, out, nil)
	return out
}

func (h *Host) until(command string, prints ...string) (out string) {
	h.site.t.Helper()
	h.site.await(h.Name+"# "+command, func() string {
		var err error
		if out, err = h.execute(command, ""); err == nil && contains(out, prints) == nil {
			return ""
		}
		time.Sleep(retryEvery)
		return fmt.Sprintf("%v\n%s", errors.Join(err, contains(out, prints)), out)
	})
	return out
}

// Write creates a file, and its directory.
func (h *Host) Write(path, content string) {
	h.site.t.Helper()
	h.startWithInput("install -D -m 644 /dev/stdin "+service.ShellQuote(path), content, nil)()
}

// await waits until check returns "".
func (s *Site) await(what string, check func() string) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), awaitTimeout)
	defer cancel()
	s.must(wait.Until(ctx, what, check))
}

func contains(out string, texts []string) error {
	for _, text := range texts {
		if !strings.Contains(out, text) {
			return fmt.Errorf("the output lacks %q", text)
		}
	}
	return nil
}
