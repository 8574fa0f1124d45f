package postmaster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"kineshim/postgres"
	"kineshim/postgres/statedir"
)

const (
	// PollProcesses is how often a wait for processes checks again.
	PollProcesses = 10 * time.Millisecond
	// KillTimeout limits the wait for killed processes. Only one that is stuck in the kernel, such
	// as on a dead disk, takes longer.
	KillTimeout = 10 * time.Second
)

// Process is a process that works in the data directory.
type Process struct {
	PID, PPID int
	Program   string
}

// Processes finds all processes of this data directory, ours or a dead predecessor's: servers whose
// working directory it is, and clone or rewind programs that write into it. The postmaster comes
// first.
func (s *Supervisor) Processes() ([]Process, error) {
	dataDir, err := os.Stat(s.cfg.DataDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil, err
	}
	var found []Process
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		// Any of these fails for a process that has exited or belongs to another user, and that
		// isn't ours.
		exe, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid))
		if err != nil {
			continue
		}
		program := strings.TrimSuffix(filepath.Base(exe), " (deleted)")
		if s.usesDataDir(pid, program, dataDir) {
			found = append(found, Process{pid, ParentOf(pid), program})
		}
	}
	pids := make(map[int]bool, len(found))
	for _, p := range found {
		pids[p.PID] = true
	}
	slices.SortStableFunc(found, func(a, b Process) int {
		switch {
		case pids[a.PPID] == pids[b.PPID]:
			return 0
		case pids[b.PPID]:
			return -1
		default:
			return 1
		}
	})
	return found, nil
}

func (s *Supervisor) usesDataDir(pid int, program string, dataDir os.FileInfo) bool {
	switch program {
	case "postgres":
		cwd := fmt.Sprintf("/proc/%d/cwd", pid)
		if fi, err := os.Stat(cwd); err == nil && dataDir != nil && os.SameFile(fi, dataDir) {
			return true
		}
		link, err := os.Readlink(cwd)
		if err != nil {
			return false
		}
		link = strings.TrimSuffix(link, " (deleted)")
		return (link == s.cfg.DataDir || link == s.cfg.DataDir+statedir.NewSuffix ||
			link == s.cfg.DataDir+statedir.OldSuffix) &&
			s.sharesDataDir(pid)
	case "initdb", "pg_basebackup", "pg_rewind":
		cmdline, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
		if err != nil {
			return false
		}
		for arg := range bytes.SplitSeq(cmdline, []byte{0}) {
			if a := string(arg); a == s.cfg.DataDir || a == s.cfg.DataDir+statedir.NewSuffix {
				return s.sharesDataDir(pid)
			}
		}
	}
	return false
}

// sharesDataDir reports whether the data directory's path resolves to the same directory for that
// process as for this one. In a container or another mount namespace, it may be another node's. If
// that can't be determined, the process counts as ours, since a leftover that keeps writing would
// do more harm.
func (s *Supervisor) sharesDataDir(pid int) bool {
	parent := filepath.Dir(s.cfg.DataDir)
	here, err := os.Stat(parent)
	there, otherErr := os.Stat(fmt.Sprintf("/proc/%d/root%s", pid, parent))
	return err != nil || otherErr != nil || os.SameFile(here, there)
}

// ParentOf returns the parent's process ID; 0 if the process has exited.
func ParentOf(pid int) int {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0
	}
	// The command's name, in parentheses, may contain anything.
	fields := strings.Fields(string(b[bytes.LastIndexByte(b, ')')+1:]))
	if len(fields) < 2 || fields[0] == "Z" {
		return 0
	}
	ppid, err := strconv.Atoi(fields[1])
	if err != nil {
		return 0
	}
	return ppid
}

// KillAll kills every process of this data directory and waits until none is left. It scans
// repeatedly, since a postmaster may fork new ones in the meantime.
func (s *Supervisor) KillAll(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, KillTimeout)
	defer cancel()
	var left []Process
	what := func() string {
		var names []string
		for _, p := range left {
			names = append(names, fmt.Sprintf("%s[%d]", p.Program, p.PID))
		}
		return "processes of the data directory can't be killed: " + strings.Join(names, " ")
	}
	return postgres.Poll(ctx, PollProcesses, what, func() (bool, error) {
		var err error
		left, err = s.Processes()
		for _, p := range left {
			if err := syscall.Kill(p.PID, syscall.SIGKILL); err != nil && !errors.Is(err, syscall.ESRCH) {
				return false, fmt.Errorf("kill %s[%d]: %w", p.Program, p.PID, err)
			}
		}
		return len(left) == 0, err
	})
}
