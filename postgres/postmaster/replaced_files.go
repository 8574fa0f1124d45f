package postmaster

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// ReplacedFiles returns the names of the programs and libraries that PostgreSQL still runs, although
// they have been replaced or removed. A stopped server has none.
func (s *Supervisor) ReplacedFiles() ([]string, error) {
	child := s.Last()
	if child == nil || child.Exited() {
		return nil, nil
	}

	names, err := replacedFilesOf(child.PID)
	if err != nil {
		return nil, err
	}

	// Most extensions are only loaded by the sessions that use them.
	processes, err := s.Processes()
	if err != nil {
		return nil, err
	}
	for _, p := range processes {
		if p.PPID == child.PID {
			more, _ := replacedFilesOf(p.PID) // it may have exited
			names = append(names, more...)
		}
	}

	slices.Sort(names)
	return slices.Compact(names), nil
}

func replacedFilesOf(pid int) ([]string, error) {
	maps, err := os.ReadFile(fmt.Sprintf("/proc/%d/maps", pid))
	return deletedCode(string(maps)), err
}

// deletedCode returns the deleted files with code in /proc/PID/maps, whose columns are address, mode,
// offset, device, inode and path. The kernel also marks shared memory and memfds as deleted.
func deletedCode(maps string) (names []string) {
	for line := range strings.Lines(maps) {
		line, deleted := strings.CutSuffix(line, " (deleted)\n")
		if !deleted {
			continue
		}

		columns, path, _ := strings.Cut(line, "/")
		if strings.Contains(columns, " r-xp ") && !strings.HasPrefix(path, "memfd:") {
			names = append(names, filepath.Base(path))
		}
	}
	return names
}
