package replication

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/record"
	"kineshim/postgres"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/postmaster"
	"kineshim/postgres/statedir"
)

const (
	// pollFreeze is how often Freeze looks for a walreceiver. The query is cheap, and the
	// walreceiver exits within a millisecond.
	pollFreeze = time.Millisecond
	// reloadGrace is how long the reload may take to stop the walreceiver before it gets a signal.
	reloadGrace = 300 * time.Millisecond
	// freezeTimeout limits Freeze, regardless of the caller's context.
	freezeTimeout = 5 * time.Second
)

// Follow makes the standby receive WAL from the peer, now and whenever it can connect again. It
// returns without waiting for the connection, which Observation.WalReceiver shows. Calling it again
// is cheap, and looks up the peer's name again.
func (s *Standby) Follow(ctx context.Context) error {
	release, err := s.dir.Acquire(ctx)
	if err != nil {
		return fmt.Errorf("follow: %w", err)
	}
	defer release()
	err = s.process.WithSession(ctx, func(conn *pgconn.PgConn) error {
		if err := pgsession.MustBeStandby(ctx, conn); err != nil {
			return err
		}
		if err := s.forgetUnfinishedPromotion(); err != nil {
			return err
		}
		if err := s.conf.SetUpstream(ctx); err != nil {
			return err
		}
		if err := s.conf.Reload(ctx, conn); err != nil {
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
func (s *Standby) forgetUnfinishedPromotion() error {
	p, err := s.dir.ReadPromotion()
	if err != nil {
		return err
	}
	if !unfinished(p) {
		return nil
	}
	return statedir.RemoveDurably(s.dir.PromotionMarkerPath())
}

func unfinished(p postgres.Promotion) bool { return p.Epoch != 0 && p.Timeline == 0 }

// Freeze stops replication and returns the end of the WAL on this disk, which doesn't move until
// Follow. ErrNotStandby if the server is not in recovery. CheckWAL shows whether a promotion would
// replay all of that WAL.
//
// The order matters. The walreceiver's password is removed first, then its connection string by a
// reload, and then Freeze waits for it to exit. The process that starts walreceivers may still use
// the old string once. But every walreceiver is visible before it reads the password. So once none
// is visible, no later one can connect.
func (s *Standby) Freeze(ctx context.Context) (record.LSN, error) {
	ctx, cancel := context.WithTimeout(ctx, freezeTimeout)
	defer cancel()
	release, err := s.dir.Acquire(ctx)
	if err != nil {
		return 0, fmt.Errorf("freeze: %w", err)
	}
	defer release()
	c, err := s.process.Current()
	if err != nil {
		return 0, fmt.Errorf("freeze: %w", err)
	}
	var replayed, at record.LSN
	err = s.process.WithSession(ctx, func(conn *pgconn.PgConn) error {
		if err := pgsession.MustBeStandby(ctx, conn); err != nil {
			return err
		}
		if err := s.conf.ClearUpstream(); err != nil {
			return err
		}
		if err := s.conf.Reload(ctx, conn); err != nil {
			return err
		}
		if err := s.awaitNoWalReceiver(ctx, conn, c, reloadGrace); err != nil {
			return err
		}
		replayed, at, err = s.lastWAL(ctx, conn)
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("freeze: %w", err)
	}
	s.log.Info("replication frozen", "lsn", at, "replayed", replayed)
	return at, nil
}

// awaitNoWalReceiver waits until no walreceiver exists. It signals one that hasn't exited within
// the given time.
func (s *Standby) awaitNoWalReceiver(
	ctx context.Context, conn *pgconn.PgConn, c *postmaster.Child, limit time.Duration,
) error {
	signalAt := time.Now().Add(limit)
	var pid int
	what := func() string { return fmt.Sprintf("walreceiver %d has not exited", pid) }
	return postgres.Poll(ctx, pollFreeze, what, func() (bool, error) {
		pid = 0
		_, err := pgsession.QueryJSON(ctx, conn,
			`SELECT to_json(pid) FROM pg_stat_activity WHERE backend_type = 'walreceiver'`, &pid)
		if err != nil || pid == 0 {
			return err == nil, err
		}
		if time.Now().After(signalAt) && postmaster.ParentOf(pid) == c.PID {
			s.log.Warn("terminating a walreceiver", "pid", pid)
			signalAt = time.Now().Add(reloadGrace)
			if err := syscall.Kill(pid, syscall.SIGTERM); err != nil && !errors.Is(err, syscall.ESRCH) {
				return false, fmt.Errorf("signal walreceiver %d: %w", pid, err)
			}
			// A stopped process reacts only after this.
			if err := syscall.Kill(pid, syscall.SIGCONT); err != nil && !errors.Is(err, os.ErrProcessDone) &&
				!errors.Is(err, syscall.ESRCH) {
				return false, fmt.Errorf("signal walreceiver %d: %w", pid, err)
			}
		}
		return false, nil
	})
}

// lastWAL returns the replayed position, and the end of the WAL on a standby's disk. If WAL has been
// received since the start, its end is known. Otherwise only the replayed position is, which is the
// end of the WAL only once the standby looks for more.
func (s *Standby) lastWAL(ctx context.Context, conn *pgconn.PgConn) (replayed, end record.LSN, err error) {
	const query = `SELECT json_build_object(
		'received', pg_last_wal_receive_lsn(),
		'replayed', pg_last_wal_replay_lsn(),
		'waits', ` + awaitsWAL + `)`
	var at struct {
		Received, Replayed *record.LSN
		Waits              bool
	}
	what := func() string { return fmt.Sprintf("WAL is still being replayed, at %v", at.Replayed) }
	err = postgres.Poll(ctx, pollFreeze, what, func() (bool, error) {
		at.Received, at.Replayed = nil, nil
		if _, err := pgsession.QueryJSON(ctx, conn, query, &at); err != nil {
			return false, err
		}
		return at.Received != nil && at.Replayed != nil || at.Replayed != nil && at.Waits, nil
	})
	if err != nil {
		return 0, 0, err
	}
	if at.Received == nil {
		return *at.Replayed, *at.Replayed, nil
	}
	// A walreceiver begins at the start of a WAL file, so at first the received position is behind.
	return *at.Replayed, max(*at.Received, *at.Replayed), nil
}

// dropOldSlots drops a former primary's slots, which would retain WAL needlessly. Start drops them
// too, but the old standby may be faster: it still considers this node its upstream, connects
// again, and keeps its slot in use until it is promoted itself.
func (s *Standby) dropOldSlots(ctx context.Context, conn *pgconn.PgConn) error {
	ctx, cancel := context.WithTimeout(ctx, dropSlotsTimeout)
	defer cancel()
	left := 0
	what := func() string { return fmt.Sprintf("%d replication slots of a former primary are in use", left) }
	return postgres.Poll(ctx, postmaster.PollProcesses, what, func() (bool, error) {
		if err := DropUnusedSlots(ctx, conn); err != nil {
			return false, err
		}
		// Count slots that were just released, too, so that the next round drops them.
		const query = `SELECT to_json(count(CASE WHEN active THEN pg_terminate_backend(active_pid) ELSE true END))
			FROM pg_replication_slots WHERE NOT temporary`
		_, err := pgsession.QueryJSON(ctx, conn, query, &left)
		return left == 0, err
	})
}

// dropSlotsTimeout limits the wait for walsenders that hold slots. They react to a signal within
// milliseconds.
const dropSlotsTimeout = 2 * time.Second

// DropUnusedSlots drops the slots that are not in use. If one becomes active meanwhile, it stays,
// and others may too; dropOldSlots repeats until none is left.
func DropUnusedSlots(ctx context.Context, conn *pgconn.PgConn) error {
	err := pgsession.Execute(ctx, conn, `SELECT pg_drop_replication_slot(slot_name)
		FROM pg_replication_slots WHERE NOT active AND NOT temporary`)
	if pgsession.SQLState(err) == objectInUse {
		return nil
	}
	return err
}

// objectInUse is the SQLSTATE when a slot became active just before it could be dropped.
const objectInUse = "55006"
