package postmaster

import (
	"bufio"
	"context"
	"io"
	"os"
	"regexp"
	"strings"
	"sync"
	"time"

	"kineshim/internal/process/loglimit"
	"kineshim/internal/timers"
)

const (
	// relayInterval is how often PostgreSQL's log is searched for faults.
	relayInterval = 5 * time.Second
	// maxRelayedBytes limits the length of a relayed message.
	maxRelayedBytes = 500
)

var (
	// message splits the first line of a log entry into its severity and its text.
	message = regexp.MustCompile(`^\d{4}-\d\d-\d\d .*? ([A-Z]+):  (.*)`)
	// fault matches the messages about crashes, disks and memory. The severity is no guide: a crash is
	// reported as LOG, and every start has FATAL and WARNING lines.
	fault = regexp.MustCompile(`^(.* \(PID \d+\) was terminated by signal|out of (shared )?memory|invalid page in|` +
		`page verification failed|could not (write to|write|extend|fsync|fdatasync|read) (log |temporary )?(file|block))`)
	// readFault matches the messages of a session that has failed to read the data.
	readFault = regexp.MustCompile(`^(invalid page in|could not read blocks? |` +
		`could not open file "(base|global|pg_tblspc)/|` +
		`(missing|unexpected) chunk |could not access status of transaction|compressed \w+ data is corrupt|` +
		`relation mapping file |index ".*" (contains (unexpected zero|corrupted) page|is not a btree))`)
)

// faultCount is the number of failed reads in the log up to an offset.
type faultCount struct {
	mu            sync.Mutex
	count, offset int64
}

// ReadFaults returns how many failed reads the current or last postmaster has logged. It reads only
// what is new in the log. It misses messages that lc_messages has translated.
func (s *Supervisor) ReadFaults() int64 {
	c := s.Last()
	if c == nil {
		return 0
	}
	c.faults.mu.Lock()
	defer c.faults.mu.Unlock()
	f, err := os.Open(s.LogPath())
	if err != nil {
		return c.faults.count
	}
	defer f.Close()
	if info, err := f.Stat(); err == nil && info.Size() < c.faults.offset { // rotated
		c.faults.offset = 0
	}
	lines := bufio.NewReader(io.NewSectionReader(f, c.faults.offset, 2*maxLogBytes))
	for {
		line, err := lines.ReadString('\n')
		if err != nil { // an incomplete line is read again
			return c.faults.count
		}
		c.faults.offset += int64(len(line))
		if severity, text := parseLine(line); severity != "" && readFault.MatchString(text) {
			c.faults.count++
		}
	}
}

// parseLine splits the first line of a log entry. The severity is "" for other lines, and for
// statements and details, which may contain data.
func parseLine(line string) (severity, text string) {
	m := message.FindStringSubmatch(line)
	if m == nil || m[1] == "STATEMENT" || m[1] == "DETAIL" {
		return "", ""
	}
	return m[1], m[2]
}

// RelayFaults copies PostgreSQL's messages about faults to kineshim's log, where operators look
// first. It starts at the offset, and returns after the last lines when ctx is done.
func (s *Supervisor) RelayFaults(ctx context.Context, offset int64) {
	limit := loglimit.New(loglimit.EveryMinute)
	kills := oomKills()
	for running := true; running; {
		killsBefore := kills // from the previous round, because a kill is counted before it is logged
		kills = oomKills()
		running = timers.Sleep(ctx, timers.Align(relayInterval))
		info, err := os.Stat(s.LogPath())
		if err != nil || info.Size() == offset {
			continue
		}
		if info.Size() < offset { // rotated
			offset = 0
		}
		for _, f := range faultsIn(s.LogSince(offset)) {
			s.noteMemoryKill(f, killsBefore)
			if line := limit.Allow(time.Now(), "postgres", f); line.Due {
				s.log.Warn("PostgreSQL reports a fault", "message", f, "file", s.LogPath(), "suppressed", line.Suppressed)
			}
		}
		offset = info.Size()
	}
}

// faultsIn returns the messages about faults, without their statements, which may contain data.
func faultsIn(log string) (faults []string) {
	for line := range strings.Lines(log) {
		severity, text := parseLine(line)
		if severity == "PANIC" || fault.MatchString(text) || readFault.MatchString(text) {
			faults = append(faults, severity+": "+text[:min(len(text), maxRelayedBytes)])
		}
	}
	return faults
}
