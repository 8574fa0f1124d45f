package pgserver

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"kineshim/postgres"
	"kineshim/postgres/datadir"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/statedir"
)

// rehearsalName names the state and socket directories of a rehearsal inside the server's own.
const rehearsalName = "trial"

// RehearseAdopt opens the stopped database in dir as Adopt and Start would: with this server's
// choice of programs, its settings, its passwords and its confinement. It then shuts the database
// down cleanly. The server itself keeps running.
func (s *Server) RehearseAdopt(ctx context.Context, dir string) error {
	if err := s.rehearseAdopt(ctx, dir); err != nil {
		return fmt.Errorf("this node could not start the new database: %w", err)
	}
	return nil
}

func (s *Server) rehearseAdopt(ctx context.Context, dir string) (err error) {
	if err := datadir.CheckReplaceable(s.Config.DataDir); err != nil {
		return err
	}
	trial, err := s.rehearsalServer(ctx, dir)
	if err != nil {
		return err
	}
	// A node without data has never started its own server.
	if err := errors.Join(s.Dir.Prepare(), s.Dir.CreatePrivateDir(trial.Config.StateDir)); err != nil {
		return err
	}
	defer func() {
		closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
		defer cancel()
		err = errors.Join(err, trial.Close(closing), os.RemoveAll(trial.Config.SocketDir),
			os.RemoveAll(trial.Config.StateDir))
	}()
	if err := trial.Dir.Prepare(); err != nil {
		return err
	}
	d, err := trial.Inspector.ReadAdoptable(ctx, dir)
	if err != nil {
		return err
	}
	if err := trial.Dir.MarkData(true, postgres.Upgraded, d.SystemID, false); err != nil {
		return err
	}
	if err := trial.Start(ctx, nil); err != nil {
		return err
	}
	conn, err := pgsession.Connect(ctx, trial.Config.SocketDir, trial.Config.Port, postgres.KineRole,
		trial.Config.Secrets.Kine, postgres.Database, nil)
	if err != nil {
		return err
	}
	pgsession.CloseSession(conn)
	return trial.StopFast(ctx)
}

// rehearsalServer returns a server that differs from s only in its directories.
func (s *Server) rehearsalServer(ctx context.Context, dir string) (*Server, error) {
	release, err := s.Dir.Acquire(ctx) // a start in progress may have cleared the settings temporarily
	if err != nil {
		return nil, err
	}
	cfg := *s.Config
	release()
	cfg.Applications = s.Conf.Applications()
	cfg.DataDir, cfg.StateDir = dir, s.Dir.Path(rehearsalName)
	cfg.SocketDir = filepath.Join(cfg.SocketDir, rehearsalName)
	cfg.TLS, cfg.Log = s.Dialer.TLS(), s.log.With("for", "rehearsal")
	trialDir := statedir.New(&cfg, s.Dir.User)
	trialDir.Space = s.Dir.Space
	return assemble(&cfg, trialDir, s.Runner.For(&cfg, trialDir)), nil
}
