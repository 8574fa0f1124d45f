package postgres

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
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
	if err := CheckReplaceable(s.cfg.DataDir); err != nil {
		return err
	}
	trial, err := s.rehearsalServer(ctx, dir)
	if err != nil {
		return err
	}
	// A node without data has never started its own server.
	if err := errors.Join(s.prepareDirs(), s.makeOwnDir(trial.cfg.StateDir)); err != nil {
		return err
	}
	defer func() {
		closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanUpWithin)
		defer cancel()
		err = errors.Join(err, trial.Close(closing), os.RemoveAll(trial.cfg.SocketDir), os.RemoveAll(trial.cfg.StateDir))
	}()
	if err := trial.prepareDirs(); err != nil {
		return err
	}
	d, err := trial.readAdoptable(ctx, dir)
	if err != nil {
		return err
	}
	if err := trial.markData(true, Upgraded, d.SystemID, false); err != nil {
		return err
	}
	if err := trial.Start(ctx, nil); err != nil {
		return err
	}
	conn, err := connect(ctx, trial.cfg.SocketDir, trial.cfg.Port, KineRole, trial.Secrets().Kine, Database, nil)
	if err != nil {
		return err
	}
	CloseSession(conn)
	return trial.StopFast(ctx)
}

// rehearsalServer returns a server that differs from s only in its directories.
func (s *Server) rehearsalServer(ctx context.Context, dir string) (*Server, error) {
	release, err := s.acquire(ctx) // a start in progress may have put the settings aside
	if err != nil {
		return nil, err
	}
	cfg := s.cfg
	release()
	cfg.DataDir, cfg.StateDir = dir, s.statePath(rehearsalName)
	cfg.SocketDir = filepath.Join(cfg.SocketDir, rehearsalName)
	cfg.Secrets, cfg.TLS, cfg.Log = s.Secrets(), s.tls(), s.log.With("for", "rehearsal")
	trial := &Server{
		cfg: cfg, log: cfg.Log, usr: s.usr, confinement: s.confinement, verb: make(chan struct{}, 1),
		binDirGiven: s.binDirGiven, installed: s.installed, space: s.space,
	}
	trial.fitting.Store(s.fitting.Load())
	trial.secrets.Store(&cfg.Secrets)
	return trial, nil
}
