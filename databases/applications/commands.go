package applications

import (
	"errors"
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

// Disconnect closes the connections to these PostgreSQL processes, whose database is being replaced. s may be nil.
func (s *Server) Disconnect(pids []int) {
	if s != nil && s.wanted.Load() != nil {
		s.relay.CloseBackends(pids, "their database is being replaced")
	}
}
