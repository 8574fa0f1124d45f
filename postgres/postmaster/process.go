package postmaster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/procfs"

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
	all, err := procfs.AllProcs()
	if err != nil {
		return nil, err
	}
	var found []Process
	for _, p := range all {
		exe, err := p.Executable()
		if err != nil { // it belongs to another user, so it isn't ours
			continue
		}
		program := strings.TrimSuffix(filepath.Base(exe), " (deleted)")
		if s.usesDataDir(p, program, dataDir) {
			found = append(found, Process{p.PID, ParentOf(p.PID), program})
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

func (s *Supervisor) usesDataDir(p procfs.Proc, program string, dataDir os.FileInfo) bool {
	current, next, old := s.cfg.DataDir, s.cfg.DataDir+statedir.NewSuffix, s.cfg.DataDir+statedir.OldSuffix

	switch program {
	case "postgres":
		fi, err := os.Stat(fmt.Sprintf("/proc/%d/cwd", p.PID))
		if err == nil && dataDir != nil && os.SameFile(fi, dataDir) {
			return true
		}
		cwd, _ := p.Cwd() // it may have exited
		cwd = strings.TrimSuffix(cwd, " (deleted)")
		return (cwd == current || cwd == next || cwd == old) && s.sharesDataDir(p.PID)
	case "initdb", "pg_basebackup", "pg_rewind":
		args, _ := p.CmdLine() // it may have exited
		namesDataDir := slices.Contains(args, current) || slices.Contains(args, next)
		return namesDataDir && s.sharesDataDir(p.PID)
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
	stat := statOf(pid)
	if stat.State == "Z" {
		return 0
	}
	return stat.PPID
}

// statOf returns the zero value if the process has exited.
func statOf(pid int) (stat procfs.ProcStat) {
	if p, err := procfs.NewProc(pid); err == nil {
		stat, _ = p.Stat()
	}
	return stat
}

// TitleOf returns what ps shows for a process; "" if it has exited.
func TitleOf(pid int) string {
	var args []string
	if p, err := procfs.NewProc(pid); err == nil {
		args, _ = p.CmdLine()
	}
	return strings.TrimRight(strings.Join(args, " "), " ")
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
