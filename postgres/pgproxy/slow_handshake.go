package pgproxy

import "time"

// handshakeWithin replaces beginWithin for an application that has asked for TLS. A JVM loads its TLS
// code only then, which takes longer than beginWithin with little CPU time. The value is the default of
// PostgreSQL's authentication_timeout.
const handshakeWithin = time.Minute

func (l *link) allowSlowHandshake() {
	if !l.relay.cfg.Proven {
		_ = l.raw.SetDeadline(time.Now().Add(handshakeWithin)) // fails only on a closed connection
	}
}
