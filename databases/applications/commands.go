package applications

import (
	"errors"
	"slices"

	"kineshim/internal/config"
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

// OutcomeOf is Provisioned for one entry, and reveals nothing about other databases. s may be nil.
func (s *Server) OutcomeOf(entry config.Application) (done bool, _ error) {
	if s == nil || s.wanted.Load() == nil {
		return false, nil
	}
	p := s.wanted.Load()
	isWanted := slices.ContainsFunc(p.databases, func(d config.Application) bool {
		return d.Name == entry.Name && d.PasswordFile == entry.PasswordFile && slices.Equal(d.Extensions, entry.Extensions)
	})
	outcome := p.outcome.Load()
	if !isWanted || outcome == nil {
		return false, nil
	}

	if joined, failed := (*outcome).(interface{ Unwrap() []error }); failed {
		for _, err := range joined.Unwrap() {
			if errors.Is(err, FailedDatabase(entry.Name)) {
				return true, err
			}
		}
	}
	return true, nil
}

// Disconnect closes the connections to these PostgreSQL processes, whose database is being replaced. s may be nil.
func (s *Server) Disconnect(pids []int) {
	if s != nil && s.wanted.Load() != nil {
		s.relay.CloseBackends(pids, "their database is being replaced")
	}
}
