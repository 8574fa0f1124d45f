package accept

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"syscall"
)

// IsHangup reports whether a handshake failed only because one side closed the connection, as a
// process does when it stops.
func IsHangup(err error) bool {
	for _, hangup := range []error{io.EOF, net.ErrClosed, syscall.ECONNRESET, syscall.EPIPE, context.Canceled} {
		if errors.Is(err, hangup) {
			return true
		}
	}
	return false
}

// RefusalLevel returns the log level for a failed handshake. Planned restarts cause hangups, so
// those aren't warnings.
func RefusalLevel(err error) slog.Level {
	if IsHangup(err) {
		return slog.LevelInfo
	}
	return slog.LevelWarn
}
