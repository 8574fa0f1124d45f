package transport

import (
	"context"
	"log/slog"
	"net"
	"time"

	"kineshim/internal/netio/accept"
	"kineshim/internal/netio/connlimit"
	"kineshim/internal/process/loglimit"
)

// maxReason limits the logged reason of a refusal, which may quote the caller.
const maxReason = 300

// refusedLog logs refused connections. Anyone on the network can cause them, so it limits the rate.
type refusedLog struct {
	log  *slog.Logger
	said *loglimit.Limiter
}

func newRefusedLog(log *slog.Logger) *refusedLog {
	return &refusedLog{log: log, said: loglimit.New(loglimit.EveryMinute)}
}

// connection logs that a connection from the address was refused.
func (r *refusedLog) connection(from net.Addr, err error) {
	why := err.Error()
	why = why[:min(len(why), maxReason)]
	line := r.said.Allow(time.Now(), connlimit.Source(from), why)
	if !line.Due {
		return
	}
	address := from.String()
	if line.Source == loglimit.OtherSources {
		address = line.Source
	}
	r.log.Log(context.Background(), accept.RefusalLevel(err), "refused Raft connection",
		"from", address, "error", why, "suppressed", line.Suppressed)
}

// acceptFailed logs that the port has failed to accept a connection.
func (r *refusedLog) acceptFailed(err error) {
	if line := r.said.Allow(time.Now(), "accept", err.Error()); line.Due {
		r.log.Warn("failed to accept a Raft connection", "error", err, "suppressed", line.Suppressed)
	}
}
