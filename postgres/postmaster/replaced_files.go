package postmaster

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/prometheus/procfs"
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
	process, err := procfs.NewProc(pid)
	if err != nil {
		return nil, err
	}
	mappings, err := process.ProcMaps()
	return deletedCode(mappings), err
}

// deletedCode returns the deleted files with code. The kernel also marks shared memory and memfds as deleted.
func deletedCode(mappings []*procfs.ProcMap) (names []string) {
	code := procfs.ProcMapPermissions{Read: true, Execute: true, Private: true}
	for _, m := range mappings {
		path, deleted := strings.CutSuffix(m.Pathname, " (deleted)")
		if deleted && *m.Perms == code && !strings.HasPrefix(path, "/memfd:") {
			names = append(names, filepath.Base(path))
		}
	}
	return names
}
