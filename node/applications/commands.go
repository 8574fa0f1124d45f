package applications

import (
	"context"
	"errors"
	"time"

	"kineshim/internal/timers"
)

// FailedDatabase matches, with errors.Is, an error of AwaitDatabases that is about the database with that name.
type FailedDatabase string

func (f FailedDatabase) Error() string { return "database " + string(f) + " is not ready" }

type databaseError struct {
	error
	name string
}

func (e databaseError) Is(target error) bool {
	return target == FailedDatabase(e.name) || errors.Is(e.error, target)
}

// PaceImport delays a bulk load that doesn't pass through the relay, as the pacer would.
func (s *Server) PaceImport(ctx context.Context) {
	for began := time.Now(); time.Since(began) < maxPause; timers.Sleep(ctx, busyEvery) {
		if b, err := s.Postgres.Backlog(ctx); err != nil || b.Solo || b.Bytes <= maxBacklog {
			return
		}
	}
}

// Disconnect closes the connections to these PostgreSQL processes, whose database is being replaced. s may be nil.
func (s *Server) Disconnect(pids []int) {
	if s != nil && s.wanted.Load() != nil {
		s.relay.CloseBackends(pids, "their database is being replaced")
	}
}
