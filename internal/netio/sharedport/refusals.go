package sharedport

import (
	"crypto/tls"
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
	details := []any{"from", from, "at", c.LocalAddr().String(), "error", why, "suppressed", line.Suppressed}
	if rejectedOurCertificate(err) {
		s.cfg.Log.Info("a client rejected our certificate", append(details, "note", k3sRejection)...)
		return
	}
	s.cfg.Log.Warn("refused a client", details...)
}

// k3sRejection explains the usual case. To list its API servers, k3s also connects with its own etcd CA
// instead of datastore-cafile, and ignores the failure.
const k3sRejection = "k3s does this whenever a server or an agent starts, which is harmless"

// The TLS alerts with which Go and OpenSSL reject a certificate from an unknown CA (RFC 8446, section 6).
const (
	alertBadCertificate tls.AlertError = 42
	alertUnknownCA      tls.AlertError = 48
)

// rejectedOurCertificate reports whether the client has sent one of those alerts. crypto/tls doesn't
// export the type of a received alert, so only its text can be compared.
func rejectedOurCertificate(err error) bool {
	received, ok := errors.AsType[*net.OpError](err)
	if !ok || received.Op != "remote error" {
		return false
	}
	alert := received.Err.Error()
	return alert == alertBadCertificate.Error() || alert == alertUnknownCA.Error()
}
