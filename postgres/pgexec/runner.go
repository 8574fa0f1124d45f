// Package pgexec finds PostgreSQL's programs, selects the major version that matches the data, and
// runs them as the right user, without access to kineshim's keys.
package pgexec

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"kineshim/postgres"
	"kineshim/postgres/statedir"
)

// Runner runs PostgreSQL's programs. It is safe for concurrent use.
type Runner struct {
	cfg *postgres.Config
	log *slog.Logger
	dir *statedir.Dir

	confinement *confinement

	// Pinned is set if the configuration names the programs' directory. Otherwise selected is the
	// directory that matches the data, once that isn't cfg.BinDir.
	Pinned   bool
	selected atomic.Pointer[string]
	// Installed is installedBinDir, except in tests.
	Installed func(major int) string
	major     atomic.Int32
}

// New returns a Runner for the programs in cfg.BinDir; see Runner.Pinned.
func New(cfg *postgres.Config, dir *statedir.Dir, pinned bool) *Runner {
	return &Runner{
		cfg: cfg, log: cfg.Log, dir: dir,
		confinement: newConfinement(*cfg, dir.User), Pinned: pinned, Installed: installedBinDir,
	}
}

// For returns a Runner for other directories, with the same programs and the same confinement.
func (r *Runner) For(cfg *postgres.Config, dir *statedir.Dir) *Runner {
	other := &Runner{
		cfg: cfg, log: cfg.Log, dir: dir,
		confinement: r.confinement, Pinned: r.Pinned, Installed: r.Installed,
	}
	other.selected.Store(r.selected.Load())
	return other
}

// Command prepares one of PostgreSQL's programs. It runs as the right OS user, in a process group
// and with its own environment, and gets the given signal when the thread that forks it exits.
func (r *Runner) Command(onParentDeath syscall.Signal, program string, args ...string) *exec.Cmd {
	cmd := exec.Command(filepath.Join(r.BinDir(), program), args...)
	cmd.Dir = "/"
	cmd.Env = []string{
		"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
		"LC_ALL=C",
		"TZ=UTC",
		"HOME=" + r.dir.Path(""),
		"PGPASSFILE=" + r.dir.ToolPassfile(),
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Setpgid:    true,
		Pdeathsig:  onParentDeath,
		Credential: r.dir.User.Credential,
	}
	return cmd
}

// Start starts cmd, and calls exited with the result of Wait when it exits. The kernel sends the
// parent-death signal when the forking thread exits, so the goroutine keeps its thread until the
// child has been reaped.
func (r *Runner) Start(cmd *exec.Cmd, exited func(error)) error {
	started := make(chan error)
	go func() {
		runtime.LockOSThread()
		confined := r.confine(r.confinement)
		if !confined {
			defer runtime.UnlockOSThread()
		}
		err := cmd.Start()
		if err == nil && confined {
			r.markConfined(cmd.Process.Pid)
		}
		started <- err
		if err == nil {
			exited(cmd.Wait())
		}
	}()
	return <-started
}

// ErrNotStarted is the ErrPrograms of a program that has not executed a single instruction.
var ErrNotStarted = fmt.Errorf("%w", postgres.ErrPrograms)

// LinkerFailure matches the dynamic linker's message when it aborts a program: before it starts, or
// at the first call of a function that a library lacks.
var LinkerFailure = regexp.MustCompile(
	`error while loading shared libraries: |symbol lookup error: |relocation error: |version .* not found \(required by `)

// RunCommand runs a program to completion. If ctx is done first, the whole process group is killed.
// Each line of its standard error goes to OnLine, unless that is nil. The error contains the last
// lines.
func (r *Runner) RunCommand(ctx context.Context, cmd *exec.Cmd, onLine func(string)) error {
	return r.runCommand(ctx, cmd, onLine, func() {})
}

func (r *Runner) runCommand(ctx context.Context, cmd *exec.Cmd, onLine func(string), started func()) error {
	name := filepath.Base(cmd.Path)
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	stderr := &Lines{OnLine: onLine}
	cmd.Stderr = stderr
	// A grandchild may hold the pipe open after the program was killed.
	cmd.WaitDelay = 5 * time.Second
	done := make(chan error, 1)
	if err := r.Start(cmd, func(err error) { done <- err }); err != nil {
		return fmt.Errorf("%w: %s: %w", ErrNotStarted, name, err)
	}
	started()
	var err error
	select {
	case err = <-done:
	case <-ctx.Done():
		// Kill the whole group, because pg_basebackup has a child that would keep writing into the
		// directory.
		syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		<-done
		err = ctx.Err()
	}
	stderr.flush()
	if err == nil {
		return nil
	}
	tail := stderr.Tail()
	switch {
	case LinkerFailure.MatchString(tail):
		return fmt.Errorf("%w: %s: %w: %s", postgres.ErrPrograms, name, err, tail)
	case tail != "":
		return fmt.Errorf("%s: %w: %s", name, err, tail)
	}
	return fmt.Errorf("%s: %w", name, err)
}

// Lines splits a program's output at line feeds and carriage returns, passes each line to OnLine
// and keeps the last few.
type Lines struct {
	OnLine  func(string)
	partial []byte
	last    []string
}

// maxLastLines is how many lines of a program's output an error contains.
const maxLastLines = 6

func (l *Lines) Write(p []byte) (int, error) {
	l.partial = append(l.partial, p...)
	for {
		i := bytes.IndexAny(l.partial, "\r\n")
		if i < 0 {
			return len(p), nil
		}
		l.Add(string(l.partial[:i]))
		l.partial = l.partial[i+1:]
	}
}

func (l *Lines) flush() {
	l.Add(string(l.partial))
	l.partial = nil
}

func (l *Lines) Add(line string) {
	line = strings.TrimSpace(line)
	if line == "" {
		return
	}
	if l.OnLine != nil {
		l.OnLine(line)
	}
	l.last = append(l.last, line)
	if n := len(l.last) - maxLastLines; n > 0 {
		l.last = l.last[n:]
	}
}

func (l *Lines) Tail() string { return strings.Join(l.last, "; ") }

// ParseKilobytes reads a progress line of pg_basebackup or pg_rewind: "12345/67890 kB (18%), …".
func ParseKilobytes(line string) (doneBytes, totalBytes uint64, ok bool) {
	m := kilobytesPattern.FindStringSubmatch(line)
	if m == nil {
		return 0, 0, false
	}
	done, err1 := strconv.ParseUint(m[1], 10, 50)
	total, err2 := strconv.ParseUint(m[2], 10, 50)
	return done << 10, total << 10, err1 == nil && err2 == nil
}

var kilobytesPattern = regexp.MustCompile(`(\d+)/(\d+) kB`)
