package postgres

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/record"
)

const (
	// pollFreeze is how often Freeze looks for a walreceiver. The query is cheap, and the
	// walreceiver ends within a millisecond.
	pollFreeze = time.Millisecond
	// reloadWithin is how long the reload may take to end the walreceiver before it gets a signal.
	reloadWithin = 300 * time.Millisecond
	// freezeWithin bounds Freeze, whatever the caller's context.
	freezeWithin = 5 * time.Second
	// resolveWithin bounds the lookup of the peer's name.
	resolveWithin = 2 * time.Second
)

// Follow makes the standby receive WAL from the peer, now and whenever it can connect again. It
// returns without waiting for the connection, which Observation.WalReceiver shows. Calling it again
// is cheap, and looks up the peer's name again.
func (s *Server) Follow(ctx context.Context) error {
	release, err := s.acquire(ctx)
	if err != nil {
		return fmt.Errorf("follow: %w", err)
	}
	defer release()
	err = s.withLocal(ctx, func(conn *pgconn.PgConn) error {
		if err := mustBeStandby(ctx, conn); err != nil {
			return err
		}
		if err := s.forgetUnfinishedPromotion(); err != nil {
			return err
		}
		if err := s.setUpstream(ctx); err != nil {
			return err
		}
		if err := s.reload(ctx, conn); err != nil {
			return err
		}
		return s.dropOldSlots(ctx, conn)
	})
	if err != nil {
		return fmt.Errorf("follow: %w", err)
	}
	return nil
}

// forgetUnfinishedPromotion removes a promotion marker without a timeline, because a later timeline
// may come from the peer from now on.
func (s *Server) forgetUnfinishedPromotion() error {
	p, err := s.readPromotion()
	if err != nil {
		return err
	}
	if p.Epoch == 0 || p.Timeline != 0 {
		return nil
	}
	return removeDurably(s.promotionMarkerPath())
}

// setUpstream writes the peer into upstream.conf, after writing the password.
func (s *Server) setUpstream(ctx context.Context) error {
	if err := s.writeConfig(s.upstreamPassfile(), s.renderPassfile()); err != nil {
		return err
	}
	address := s.peerAddress(ctx)
	s.upstreamAddress.Store(&address)
	return s.writeConfig(s.upstreamPath(), s.renderUpstream(address))
}

// peerMoved reports whether the peer's name has another address than the walreceiver was given.
func (s *Server) peerMoved() bool {
	given, known := s.upstreamAddress.Load(), s.cfg.Hosts.Known(s.cfg.Peer.Host)
	return given != nil && len(known) > 0 && known[0].String() != *given
}

// clearUpstream removes the password first: a walreceiver that starts afterwards can't connect.
func (s *Server) clearUpstream() error {
	if err := os.Remove(s.upstreamPassfile()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return s.writeConfig(s.upstreamPath(), []byte(noUpstream))
}

// peerAddress looks up the peer's name, because a walreceiver that waits for the name service can't
// be stopped. It returns "" if the peer is configured by address, or if the name can't be resolved
// at the moment.
func (s *Server) peerAddress(ctx context.Context) string {
	if _, err := netip.ParseAddr(s.cfg.Peer.Host); err == nil {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, resolveWithin)
	defer cancel()
	addrs, err := s.cfg.Hosts.Lookup(ctx, s.cfg.Peer.Host)
	if err != nil {
		s.log.Warn("can't resolve the peer's name", "host", s.cfg.Peer.Host, "error", err)
		return ""
	}
	return addrs[0].String()
}

// reload makes the server read its configuration again, after undoing ALTER SYSTEM.
func (s *Server) reload(ctx context.Context, conn *pgconn.PgConn) error {
	if err := s.emptyAutoConf(); err != nil {
		return err
	}
	return Execute(ctx, conn, `SELECT pg_reload_conf()`)
}

// Freeze stops replication and returns the end of the WAL on this disk, which doesn't move until
// Follow. ErrNotStandby if the server is not in recovery.
//
// The order matters. The walreceiver's password is removed first, then its connection string by a
// reload, and then Freeze waits for its end. The process that starts walreceivers may still use the
// old string once. But every walreceiver is visible before it reads the password. So once none is
// visible, no later one can connect.
func (s *Server) Freeze(ctx context.Context) (record.LSN, error) {
	ctx, cancel := context.WithTimeout(ctx, freezeWithin)
	defer cancel()
	release, err := s.acquire(ctx)
	if err != nil {
		return 0, fmt.Errorf("freeze: %w", err)
	}
	defer release()
	c, err := s.current()
	if err != nil {
		return 0, fmt.Errorf("freeze: %w", err)
	}
	var at record.LSN
	err = s.withLocal(ctx, func(conn *pgconn.PgConn) error {
		if err := mustBeStandby(ctx, conn); err != nil {
			return err
		}
		if err := s.clearUpstream(); err != nil {
			return err
		}
		if err := s.reload(ctx, conn); err != nil {
			return err
		}
		if err := s.awaitNoWalReceiver(ctx, conn, c, reloadWithin); err != nil {
			return err
		}
		at, err = s.lastWAL(ctx, conn)
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("freeze: %w", err)
	}
	s.log.Info("replication frozen", "lsn", at)
	return at, nil
}

// awaitNoWalReceiver waits until no walreceiver exists. It signals one that hasn't ended by itself
// within the given time.
func (s *Server) awaitNoWalReceiver(ctx context.Context, conn *pgconn.PgConn, c *child, limit time.Duration) error {
	signalAt := time.Now().Add(limit)
	var pid int
	what := func() string { return fmt.Sprintf("walreceiver %d doesn't end", pid) }
	return poll(ctx, pollFreeze, what, func() (bool, error) {
		pid = 0
		_, err := queryJSON(ctx, conn, `SELECT to_json(pid) FROM pg_stat_activity WHERE backend_type = 'walreceiver'`, &pid)
		if err != nil || pid == 0 {
			return err == nil, err
		}
		if time.Now().After(signalAt) && parentOf(pid) == c.pid {
			s.log.Warn("ending a walreceiver", "pid", pid)
			signalAt = time.Now().Add(reloadWithin)
			if err := syscall.Kill(pid, syscall.SIGTERM); err != nil && !errors.Is(err, syscall.ESRCH) {
				return false, fmt.Errorf("signal walreceiver %d: %w", pid, err)
			}
			// A stopped process reacts only after this.
			if err := syscall.Kill(pid, syscall.SIGCONT); err != nil && !errors.Is(err, os.ErrProcessDone) && !errors.Is(err, syscall.ESRCH) {
				return false, fmt.Errorf("signal walreceiver %d: %w", pid, err)
			}
		}
		return false, nil
	})
}

// lastWAL returns the end of the WAL on the disk of a standby without a walreceiver. If WAL has
// been received since the start, its end is known. Otherwise only the replayed position is, which
// is the end of the WAL only once the standby looks for more.
func (s *Server) lastWAL(ctx context.Context, conn *pgconn.PgConn) (record.LSN, error) {
	const query = `SELECT json_build_object(
		'received', pg_last_wal_receive_lsn(),
		'replayed', pg_last_wal_replay_lsn(),
		'waits', ` + awaitsWAL + `)`
	var at struct {
		Received, Replayed *record.LSN
		Waits              bool
	}
	what := func() string { return fmt.Sprintf("WAL is still being replayed, at %v", at.Replayed) }
	err := poll(ctx, pollFreeze, what, func() (bool, error) {
		at.Received, at.Replayed = nil, nil
		if _, err := queryJSON(ctx, conn, query, &at); err != nil {
			return false, err
		}
		return at.Received != nil && at.Replayed != nil || at.Replayed != nil && at.Waits, nil
	})
	if err != nil {
		return 0, err
	}
	if at.Received == nil {
		return *at.Replayed, nil
	}
	// A walreceiver begins at the start of a WAL file, so at first the received position lies
	// behind.
	return max(*at.Received, *at.Replayed), nil
}

// mustBeStandby returns ErrNotStandby unless the server is in recovery.
func mustBeStandby(ctx context.Context, conn *pgconn.PgConn) error {
	var is bool
	if _, err := queryJSON(ctx, conn, `SELECT to_json(pg_is_in_recovery())`, &is); err != nil {
		return err
	}
	if !is {
		return ErrNotStandby
	}
	return nil
}

// mustBePrimary returns ErrNotPrimary if the server is in recovery.
func mustBePrimary(ctx context.Context, conn *pgconn.PgConn) error {
	switch err := mustBeStandby(ctx, conn); {
	case errors.Is(err, ErrNotStandby):
		return nil
	case err == nil:
		return ErrNotPrimary
	default:
		return err
	}
}
