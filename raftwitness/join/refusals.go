package join

import (
	"log/slog"
	"net"
	"sync"
	"time"

	"kineshim/internal/netio/connlimit"
	"kineshim/internal/process/loglimit"
)

// maxLoggedBytes limits the length of logged text from a joiner.
const maxLoggedBytes = 200

// refusals limits the rate of log lines about refused joiners, which anyone who reaches the port can
// cause.
type refusals struct {
	mu   sync.Mutex        // guards said
	said *loglimit.Limiter // nil: nothing yet
}

// log logs that a joiner was refused, and why.
func (r *refusals) log(log *slog.Logger, what string, c net.Conn, host string, why error) {
	reason := why.Error()
	reason, host = reason[:min(len(reason), maxErrorBytes)], host[:min(len(host), maxLoggedBytes)]
	r.mu.Lock()
	if r.said == nil {
		r.said = loglimit.New(loglimit.EveryMinute)
	}
	line := r.said.Allow(time.Now(), connlimit.Source(c.RemoteAddr()), what+reason)
	r.mu.Unlock()
	if line.Due {
		log.Warn(what, "from", c.RemoteAddr().String(), "host", host, "error", reason, "suppressed", line.Suppressed)
	}
}
