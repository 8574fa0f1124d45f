package raftwitness

import (
	"io"
	"log/slog"
	"net"
	"strings"
	"time"

	"kineshim/internal/process/loglimit"

	"github.com/hashicorp/go-hclog"
)

// newLogger returns the logger for hashicorp/raft. It lowers the level of each line: what Raft
// calls a warning, such as an election or an unreachable voter, is routine in a fault-tolerant
// cluster, and this package logs the important events itself. While a voter is down, Raft reports
// that several times a second, so repeats are logged at debug level.
func newLogger(log *slog.Logger) hclog.Logger {
	return hclog.New(&hclog.LoggerOptions{
		Name: "raft", Level: hclog.Debug, Output: hclogWriter{log, loglimit.New(loglimit.EveryMinute)}, DisableTime: true,
	})
}

type hclogWriter struct {
	log  *slog.Logger
	said *loglimit.Limiter
}

var _ io.Writer = hclogWriter{}

// Write parses one line of hclog's text format: "[WARN] raft: message: key=value".
func (w hclogWriter) Write(p []byte) (int, error) {
	line := strings.TrimSpace(string(p))
	important := strings.HasPrefix(line, "[ERROR]") || strings.HasPrefix(line, "[WARN]")
	if _, rest, ok := strings.Cut(line, "]"); ok {
		line = strings.TrimSpace(rest)
	}
	// Neither is a fault: this voter closes its connections when it stops, and knows no leader at first.
	routine := strings.Contains(line, net.ErrClosed.Error()) || strings.HasSuffix(line, "last-leader-id=")
	if important && !routine {
		what, why, _ := strings.Cut(line, " error=")
		what, _, _ = strings.Cut(what, " backoff time=") // it differs each time
		if said := w.said.Allow(time.Now(), what, why); said.Due {
			w.log.Info(line, "suppressed", said.Suppressed)
			return len(p), nil
		}
	}
	w.log.Debug(line)
	return len(p), nil
}
