package sharedport

import (
	"errors"
	"net"
	"os"
	"time"

	"kineshim/internal/netio/accept"
	"kineshim/internal/netio/connlimit"
	"kineshim/internal/process/loglimit"
)

// maxReason limits the logged reason, which can contain names from the client's certificate.
const maxReason = 300

// refused logs why a client was refused. Clients of etcd report only a timeout, so an operator
// finds out here that k3s presents no certificate. Clients that connect and disconnect without
// sending anything, such as probes, aren't logged.
func (s *Server) refused(c net.Conn, err error) {
	if accept.IsHangup(err) || errors.Is(err, os.ErrDeadlineExceeded) {
		return
	}
	why := err.Error()
	why = why[:min(len(why), maxReason)]
	line := s.logLimit.Allow(time.Now(), connlimit.Source(c.RemoteAddr()), why)
	if !line.Due {
		return
	}
	from := c.RemoteAddr().String()
	if line.Source == loglimit.OtherSources {
		from = line.Source
	}
	s.cfg.Log.Warn("refused a client",
		"from", from, "at", c.LocalAddr().String(), "error", why, "suppressed", line.Suppressed)
}
