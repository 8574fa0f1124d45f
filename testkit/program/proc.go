package program

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/procfs"
)

// Number returns the number that follows a field's name in a file of a process below /proc, such as
// "VmRSS:" in "status". Sizes are in kB there, except those in "io".
func Number(pid int, file, field string) (int64, error) {
	path := fmt.Sprintf("/proc/%d/%s", pid, file)
	b, err := os.ReadFile(path)
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(b)) {
		if rest, ok := strings.CutPrefix(line, field); ok {
			number, _, _ := strings.Cut(strings.TrimSpace(rest), " ")
			return strconv.ParseInt(number, 10, 64)
		}
	}
	return 0, fmt.Errorf("%s has no %s", path, field)
}

// In returns the processes whose working directory is the given one, as PostgreSQL's is its data
// directory.
func In(dir string) (pids []int) {
	all, _ := procfs.AllProcs() // nothing here works without /proc anyway
	for _, p := range all {
		if cwd, err := p.Cwd(); err == nil && cwd == dir {
			pids = append(pids, p.PID)
		}
	}
	return pids
}

// CPU returns the user and system time of a process.
func CPU(pid int) (time.Duration, error) {
	s, err := statOf(pid)
	return time.Duration(s.UTime+s.STime) * tick, err
}

// CPUWithEnded is CPU plus the time of the process's exited children.
func CPUWithEnded(pid int) (time.Duration, error) {
	s, err := statOf(pid)
	return (time.Duration(s.UTime+s.STime) + time.Duration(s.CUTime+s.CSTime)) * tick, err
}

// tick is the unit of times in /proc.
const tick = 10 * time.Millisecond

func statOf(pid int) (procfs.ProcStat, error) {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return procfs.ProcStat{}, err
	}
	return p.Stat()
}
