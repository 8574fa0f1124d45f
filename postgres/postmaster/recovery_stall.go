package postmaster

import (
	"fmt"
	"strings"
	"time"

	"kineshim/postgres"
)

const (
	// RecoveryStallAfter is how long a recovery may sleep before it counts as waiting for WAL that
	// will never come: without an upstream, all its WAL is on the disk already. PostgreSQL looks
	// for more twice a second (wal_retrieve_retry_interval).
	RecoveryStallAfter = 3 * time.Second
	// RecoveryStallUpstream is the same for a recovery that gets WAL from the peer. The connection
	// takes some time, and the peer itself may be restarting.
	RecoveryStallUpstream = 30 * time.Second
	// recoveryStallTicks is how much CPU time, in hundredths of a second, a sleeping recovery may
	// use to poll for WAL.
	recoveryStallTicks = 5
)

// recoveryStall detects that a server which accepts no sessions yet never will. A standby without
// the WAL that would make its data consistent waits indefinitely.
type recoveryStall struct {
	// limit is how long the startup process may sleep.
	limit time.Duration

	since    time.Time
	activity string
	ticks    uint64
}

// check examines the startup process's current state. It returns ErrWALMissing once the process has
// waited too long.
func (h *recoveryStall) check(p startupProcess, now time.Time) error {
	waits := strings.HasPrefix(p.Activity, "waiting for ") || strings.HasPrefix(p.Activity, "recovering ")
	if !waits || !p.sleeping || walFileOf(p.Activity) != walFileOf(h.activity) || p.ticks > h.ticks+recoveryStallTicks {
		h.since, h.activity, h.ticks = now, p.Activity, p.ticks
		return nil
	}
	if now.Sub(h.since) < h.limit {
		return nil
	}
	return fmt.Errorf("%w: recovery has been waiting for %s for %v", postgres.ErrWALMissing, walFileOf(p.Activity),
		h.limit)
}

// walFileOf returns the file name at the end of a startup process's title.
func walFileOf(does string) string { return does[strings.LastIndexByte(does, ' ')+1:] }

// startupProcess is the state of PostgreSQL's startup process, which performs recovery.
type startupProcess struct {
	// Activity is from its title: "recovering 0000…" or "waiting for 0000…"; empty if it doesn't
	// exist yet or hasn't begun replay.
	Activity string
	// sleeping: it waits for something other than the disk.
	sleeping bool
	// ticks is the CPU time that it has used.
	ticks uint64
}

// Startup finds the startup process of a postmaster.
func (s *Supervisor) Startup(c *Child) startupProcess {
	pid, activity := s.findByTitle(c, "startup ")
	if pid == 0 {
		return startupProcess{}
	}

	stat := statOf(pid)
	return startupProcess{Activity: activity, sleeping: stat.State == "S", ticks: uint64(stat.UTime + stat.STime)}
}

// findByTitle returns the postmaster's child whose title contains the text, and what follows that
// text. pid is 0 if there is none.
func (s *Supervisor) findByTitle(c *Child, text string) (pid int, rest string) {
	processes, err := s.Processes()
	if err != nil {
		return 0, ""
	}

	for _, p := range processes {
		if p.PPID != c.PID {
			continue
		}
		if _, rest, ok := strings.Cut(TitleOf(p.PID), text); ok {
			return p.PID, rest
		}
	}
	return 0, ""
}
