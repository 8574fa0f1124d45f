package pgserver

import (
	"kineshim/postgres"
)

// ForgetSettingsError makes the next Start try PostgreSQL again.
func (s *Server) ForgetSettingsError() { s.settingsError = postgres.CachedError{} }
