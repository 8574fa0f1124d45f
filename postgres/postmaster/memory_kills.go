package postmaster

import (
	"os"
	"regexp"
	"strconv"
	"time"
)

// MemoryKill is a process of PostgreSQL that the kernel has killed for lack of memory.
type MemoryKill struct {
	PID int
	At  time.Time
}

var (
	killedProcess = regexp.MustCompile(`^LOG: .* \(PID (\d+)\) was terminated by signal 9\b`)
	oomKillCount  = regexp.MustCompile(`(?m)^oom_kill (\d+)$`)
)

// LastMemoryKill returns nil if there has been none since kineshim started.
func (s *Supervisor) LastMemoryKill() *MemoryKill { return s.memoryKill.Load() }

// noteMemoryKill takes a logged fault, and oomKills from shortly before it. The kernel's log would name
// the victim, but only root may read that.
func (s *Supervisor) noteMemoryKill(fault string, killsBefore int) {
	pid := numberIn(fault, killedProcess)
	if pid > 0 && killsBefore >= 0 && oomKills() > killsBefore {
		s.memoryKill.Store(&MemoryKill{PID: pid, At: time.Now()})
		s.log.Warn("out of memory: the kernel has killed a PostgreSQL process", "pid", pid)
	}
}

// oomKills returns how many processes the kernel has killed for memory, in any cgroup; -1: unknown.
func oomKills() int {
	stats, err := os.ReadFile("/proc/vmstat")
	if err != nil {
		return -1
	}
	return numberIn(string(stats), oomKillCount)
}

// numberIn returns the pattern's first group; -1 if that isn't a number.
func numberIn(text string, pattern *regexp.Regexp) int {
	if m := pattern.FindStringSubmatch(text); m != nil {
		if n, err := strconv.Atoi(m[1]); err == nil {
			return n
		}
	}
	return -1
}
