package pgserver

import (
	"context"
	"errors"
	"fmt"

	"kineshim/failover/postgres/pgsession"
)

// PromoteToRepair promotes the frozen standby only to run RepairCatalogs, and then stops it, whatever the
// result. No session uses the catalogs' indexes meanwhile, because a wrong mark there can crash it.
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
		return s.RepairCatalogs(ctx)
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
