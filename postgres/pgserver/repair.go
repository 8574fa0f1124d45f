package pgserver

import (
	"context"
	"errors"
	"fmt"
	"time"

	"kineshim/postgres/pgsession"
)

// replicateRepairTimeout limits the wait for a standby to receive the rebuilt indexes. If it takes
// over without them, it repeats the repair.
const replicateRepairTimeout = time.Second

// RepairCatalogs runs ReindexCatalogs, and stops PostgreSQL if that has rebuilt an index. Open
// sessions have cached that the hidden rows don't exist, and nothing invalidates their cache of
// operator classes. Their errors would then count as damage. Terminating only the sessions would
// make commits visible that still wait for the standby.
func (s *Server) RepairCatalogs(ctx context.Context) error {
	child, err := s.Process.Current()
	if err != nil {
		return err
	}

	rebuilt, err := s.ReindexCatalogs(ctx)
	if !rebuilt {
		return err
	}

	replicate, cancel := context.WithTimeout(ctx, replicateRepairTimeout)
	defer cancel()
	_, _ = s.AwaitStandby(replicate) // there may be none

	// StopImmediate could also stop the next postmaster, which the agent starts when this one exits.
	s.log.Warn("restarting PostgreSQL after the repair of its catalogs")
	bounded, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	s.Process.Quit(bounded, child)
	return err
}

// PromoteToRepair promotes the frozen standby only to run ReindexCatalogs, and then stops it,
// whatever the result. No session uses the catalogs' indexes meanwhile, because a wrong mark there
// can crash it.
func (s *Server) PromoteToRepair(ctx context.Context, epoch uint64) error {
	child, err := s.Process.Current()
	if err != nil {
		return err
	}
	s.Dialer.IgnoreSystemIndexes.Store(true)
	defer s.Dialer.IgnoreSystemIndexes.Store(false)
	err = s.Conf.WithoutSystemIndexes(child.Reload, func() error {
		if err := s.endOtherSessions(ctx, child.Reload); err != nil {
			return fmt.Errorf("end the other sessions: %w", err)
		}
		if _, _, err := s.Promote(ctx, epoch); err != nil {
			return err
		}
		_, err := s.ReindexCatalogs(ctx)
		return err
	})
	bounded, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	return errors.Join(err, s.StopImmediate(bounded))
}

// endOtherSessions is safe only in recovery, where no commit can be waiting.
func (s *Server) endOtherSessions(ctx context.Context, reload func() error) error {
	if err := s.Conf.AdmitOnlySuperuser(reload); err != nil {
		return err
	}
	conn, err := s.Process.ConnectToInspect(ctx, "postgres")
	if err != nil {
		return err
	}
	defer pgsession.CloseSession(conn)
	return pgsession.Execute(ctx, conn, `SELECT pg_terminate_backend(pid, 1000) FROM pg_stat_activity
		WHERE pg_is_in_recovery() AND backend_type = 'client backend' AND pid <> pg_backend_pid()`)
}
