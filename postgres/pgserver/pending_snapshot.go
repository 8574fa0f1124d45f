package pgserver

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"syscall"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/postgres"
	"kineshim/postgres/pgexec"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/postmaster"
)

// StartFollowing is Start with an upstream, for a standby after ErrSnapshotPending. It waits as long
// as the peer streams, which may be until a transaction ends there. If nothing streams, it returns
// ErrSnapshotPending, with ErrCannotFollow if the peer answers.
func (s *Server) StartFollowing(ctx context.Context, progress func(postgres.Progress)) error {
	if err := s.requirePeer(ctx); err != nil {
		return err
	}

	err := s.startOrCleanUp(ctx, withUpstream, progress)
	if !errors.Is(err, postgres.ErrSnapshotPending) {
		return err
	}

	if err := s.requirePeer(ctx); err != nil {
		return err
	}
	return fmt.Errorf("%w: %w", err, postgres.ErrCannotFollow)
}

// requirePeer keeps a blocked port from being taken for WAL that doesn't fit.
func (s *Server) requirePeer(ctx context.Context) error {
	conn, err := s.Dialer.PeerStream(ctx)
	if err != nil {
		return fmt.Errorf("start: %w: %w: %w", postgres.ErrSnapshotPending, postgres.ErrNoPeer, err)
	}
	pgsession.CloseSession(conn)
	return nil
}

// FinishRecoveryOnNewTimeline is FinishRecovery for a primary whose peer may have more WAL. It promotes
// PostgreSQL and stops it again, like a promotion in the epoch that was interrupted.
//
// FinishRecovery would extend the peer's timeline. The peer's own WAL at those positions would then
// count as common history, and the check for lost writes would skip it.
func (s *Server) FinishRecoveryOnNewTimeline(ctx context.Context, epoch uint64) error {
	release, err := s.Dir.Acquire(ctx)
	if err != nil {
		return fmt.Errorf("finish recovery: %w", err)
	}
	defer release()
	if s.Running() {
		return fmt.Errorf("finish recovery: %w", postgres.ErrRunning)
	}

	err = s.startWithSettings(ctx, withoutUpstream, postgres.NewReporter("start", nil))
	if errors.Is(err, postgres.ErrSnapshotPending) {
		err = s.promoteWithoutSession(ctx, epoch)
	}

	cleanup, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	if err = errors.Join(err, s.stopLocked(cleanup)); err != nil {
		return fmt.Errorf("finish recovery: %w", pgexec.ExplainFailure(err))
	}
	return nil
}

// promoteWithoutSession requests a promotion as pg_ctl does, and returns after the first checkpoint,
// from which the next start takes its snapshot.
func (s *Server) promoteWithoutSession(ctx context.Context, epoch uint64) error {
	child, err := s.Process.Current()
	if err != nil {
		return err
	}

	marker := postgres.Promotion{Epoch: epoch, FinishedRecovery: true}
	if err := s.Dir.WriteMarker(s.Dir.PromotionMarkerPath(), marker); err != nil {
		return err
	}
	if err := s.Dir.WriteFile(filepath.Join(s.Config.DataDir, "promote"), nil); err != nil {
		return err
	}
	if err := syscall.Kill(child.PID, syscall.SIGUSR1); err != nil {
		return err
	}

	what := func() string { return "the promotion has not finished" }
	return postgres.Poll(ctx, postmaster.PollStart, what, func() (bool, error) {
		err := s.Process.WithSession(ctx, func(conn *pgconn.PgConn) error {
			return pgsession.Execute(ctx, conn, `CHECKPOINT`)
		})
		if pgsession.SQLState(err) == pgsession.CannotConnectNow {
			return false, nil
		}
		return err == nil, err
	})
}
