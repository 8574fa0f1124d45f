package pgserver

import (
	"context"
	"errors"
	"fmt"
	"syscall"

	"kineshim/postgres"
	"kineshim/postgres/postmaster"
	"kineshim/postgres/statedir"
)

// StopImmediate stops PostgreSQL without replying to its clients, so commits that wait for the
// standby stay unacknowledged; any other kind of shutdown would acknowledge them. It also kills a
// frozen postmaster, and whatever a dead kineshim has left behind. When it returns nil, no process
// of the data directory exists. It succeeds if nothing is running.
//
// It doesn't wait for a Start in progress, which fails instead. If ctx is done first, the processes
// have still been signaled.
func (s *Server) StopImmediate(ctx context.Context) error {
	if c := s.Process.Last(); c != nil && !c.Exited() {
		s.log.Info("stopping postgresql", "mode", "immediate", "pid", c.PID)
		s.Process.Quit(ctx, c)
	}
	release, err := s.Dir.Acquire(ctx)
	if err != nil {
		return fmt.Errorf("stop: %w", err)
	}
	defer release()
	return s.stopLocked(ctx)
}

// stopLocked is StopImmediate for a caller that holds the operation lock.
func (s *Server) stopLocked(ctx context.Context) error {
	c := s.Process.Last()
	if c != nil {
		s.Process.Quit(ctx, c)
		c.Idle.Close()
	}
	if there, err := statedir.Exists(s.Dir.Path("")); err != nil || !there {
		return err
	}
	if err := s.Dir.Claim(); err != nil {
		return fmt.Errorf("stop: %w", err)
	}
	err := s.Process.KillAll(ctx)
	if c != nil {
		select {
		case <-c.Done:
			c.Background.Wait()
		case <-ctx.Done():
			err = errors.Join(err, fmt.Errorf("postmaster %d: %w", c.PID, ctx.Err()))
		}
	}
	s.Monitor.Disconnect()
	s.CloseSolo()
	if err != nil {
		return fmt.Errorf("stop: %w", err)
	}
	return nil
}

// StopFast shuts a standby down cleanly, so that it restarts fast and pg_rewind accepts its data
// directory. It refuses on a primary (ErrNotStandby), where a fast shutdown would make waiting
// commits visible and acknowledge them. If ctx is done first, it shuts down immediately.
func (s *Server) StopFast(ctx context.Context) error {
	release, err := s.Dir.Acquire(ctx)
	if err != nil {
		return fmt.Errorf("stop: %w", err)
	}
	defer release()
	c, err := s.Process.Current()
	if err != nil {
		return fmt.Errorf("stop: %w", err)
	}
	inRecovery, err := s.Process.InRecovery(ctx)
	if err != nil {
		return fmt.Errorf("stop: %w", err)
	}
	if !inRecovery {
		return fmt.Errorf("stop: fast shutdown: %w", postgres.ErrNotStandby)
	}
	s.log.Info("stopping postgresql", "mode", "fast", "pid", c.PID)
	if err := syscall.Kill(c.PID, syscall.SIGINT); err != nil {
		return fmt.Errorf("stop: %w", err)
	}
	select {
	case <-c.Done:
		return s.stopLocked(ctx)
	case <-ctx.Done():
		bounded, cancel := context.WithTimeout(context.WithoutCancel(ctx), postmaster.KillTimeout)
		defer cancel()
		return errors.Join(fmt.Errorf("stop: fast shutdown: %w", ctx.Err()), s.stopLocked(bounded))
	}
}
