package pgproxy

import (
	"context"
	"errors"
	"net"
)

// ErrUndecided marks an error of Config.AdmitPlainText after which the client should try again.
var ErrUndecided = errors.New("try again")

// encryptedOrExempt reports whether the client uses TLS or may do without. If not, it has received an
// error. It follows the gate, so that a standby sends every client on to the primary.
func (l *link) encryptedOrExempt(ctx context.Context) bool {
	admit := l.relay.cfg.AdmitPlainText
	if admit == nil || l.encrypted() != nil {
		return true
	}

	client, _ := l.raw.RemoteAddr().(*net.TCPAddr) // nil has an invalid address, which is in no network
	err := admit(ctx, client.AddrPort().Addr().Unmap().WithZone(""))
	if err == nil {
		return true
	}

	sqlState := invalidAuthorization
	if errors.Is(err, ErrUndecided) {
		sqlState = cannotConnectNow
	}
	l.relay.refused(l.raw.RemoteAddr(), err)
	l.refuse(sqlState, "kineshim: "+err.Error(), "")
	return false
}
