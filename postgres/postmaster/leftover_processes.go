package postmaster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"kineshim/internal/fsutil"
	"kineshim/postgres"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/statedir"
)

// CleanUp kills the processes that a killed kineshim left running in the data directory, and
// returns their names, such as "postgres[123]". Other data directories on this machine are not
// affected. If a running kineshim owns the directory, it returns ErrInUse and kills nothing. The
// directory is owned until Close.
func (s *Supervisor) CleanUp(ctx context.Context) (ended []string, err error) {
	release, err := s.dir.Acquire(ctx)
	if err != nil {
		return nil, fmt.Errorf("clean up: %w", err)
	}
	defer release()
	if there, err := statedir.Exists(s.dir.Path("")); err != nil || !there {
		return nil, err
	}
	if err := s.dir.Claim(); err != nil {
		return nil, fmt.Errorf("clean up: %w", err)
	}
	left, err := s.Processes()
	if err != nil {
		return nil, fmt.Errorf("clean up: %w", err)
	}
	for _, p := range left {
		ended = append(ended, fmt.Sprintf("%s[%d]", p.Program, p.PID))
	}
	if len(left) > 0 && left[0].Program == "postgres" {
		s.quitLeftover(ctx, left[0].PID)
	}
	if err := s.KillAll(ctx); err != nil {
		return ended, fmt.Errorf("clean up: %w", err)
	}
	return ended, nil
}

// quitLeftover asks another process's postmaster for an immediate shutdown, which leaves no shared
// memory behind, and waits briefly.
func (s *Supervisor) quitLeftover(ctx context.Context, postmaster int) {
	if err := syscall.Kill(postmaster, syscall.SIGQUIT); err != nil {
		return // it has exited, or KillAll will report why it can't be signaled
	}
	ctx, cancel := context.WithTimeout(ctx, quitTimeout)
	defer cancel()
	err := postgres.Poll(ctx, PollProcesses, func() string { return "it has not exited" }, func() (bool, error) {
		left, err := s.Processes()
		return len(left) == 0, err
	})
	if err != nil && !errors.Is(err, context.Canceled) {
		s.log.Warn("leftover postgresql did not stop in time; killing it", "pid", postmaster, "after", quitTimeout)
	}
}

// RemoveLeftovers kills all processes in the data directory and removes their lock files, because
// the process IDs in them may belong to other processes by now.
func (s *Supervisor) RemoveLeftovers(ctx context.Context) error {
	if err := s.KillAll(ctx); err != nil {
		return err
	}
	if err := s.RemoveLockFile(); err != nil {
		return err
	}
	if err := s.socketIsDead(); err != nil {
		return err
	}
	for _, f := range []string{s.dir.SocketPath(), s.dir.SocketPath() + ".lock"} {
		if err := fsutil.Remove(f); err != nil && !os.IsNotExist(err) {
			return err
		}
	}
	return nil
}

func (s *Supervisor) RemoveLockFile() error {
	return statedir.RemoveDurably(filepath.Join(s.cfg.DataDir, "postmaster.pid"))
}

// socketIsDead returns an error if a server responds on the socket. This data directory's processes
// have exited, so it would belong to another one.
func (s *Supervisor) socketIsDead() error {
	ctx, cancel := context.WithTimeout(context.Background(), pgsession.ConnectTimeout)
	defer cancel()
	conn, err := s.dialer.ConnectAs(ctx, false, postgres.Superuser, "postgres", nil)
	if err == nil {
		pgsession.CloseSession(conn)
	}
	if err == nil || pgsession.SQLState(err) != "" {
		return fmt.Errorf("another PostgreSQL listens at %s", s.dir.SocketPath())
	}
	return nil
}
