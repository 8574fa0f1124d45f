package pgserver

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/postgres"
)

// Reconfigure replaces Config.Settings and Config.Applications, which must be valid, and makes a
// running server reload them. After an error, they take effect with the next call or start.
func (s *Server) Reconfigure(ctx context.Context, settings map[string]string, apps []postgres.Application) error {
	s.Conf.Reconfigure(settings, apps)
	err := s.rewriteIfRunning(ctx)
	if err == nil { // without the operation lock, so that a hung session delays no promotion
		err = s.Process.WithSession(ctx, func(conn *pgconn.PgConn) error { return s.Conf.Reload(ctx, conn) })
	}
	if err != nil && !errors.Is(err, postgres.ErrNotRunning) {
		return fmt.Errorf("reload PostgreSQL's configuration: %w", err)
	}
	return nil
}

// rewriteIfRunning waits for a start in progress, which may have written the old values.
func (s *Server) rewriteIfRunning(ctx context.Context) error {
	release, err := s.Dir.Acquire(ctx)
	if err != nil {
		return err
	}
	defer release()
	if !s.Running() {
		return postgres.ErrNotRunning
	}
	return s.Conf.Rewrite()
}
