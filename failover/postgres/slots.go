package postgres

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

// slotLost is true for a slot that keeps no WAL any more, in pg_replication_slots and in the
// function behind it.
const slotLost = `(wal_status IS NOT DISTINCT FROM 'lost' OR restart_lsn IS NULL)`

// slotState queries the standby's slot.
const slotState = `SELECT json_build_object('lost', ` + slotLost + `, 'active', active)
	FROM pg_replication_slots WHERE slot_name = '` + StandbyName + `'`

// EnsureSlot creates the standby's replication slot on a primary, which keeps WAL that the standby
// has not received, up to Config.SlotKeep. A slot that has lost WAL is replaced: a standby that
// needs the lost WAL can't follow either way.
func (s *Server) EnsureSlot(ctx context.Context) error {
	err := s.withLocal(ctx, func(conn *pgconn.PgConn) error {
		if err := mustBePrimary(ctx, conn); err != nil {
			return err
		}
		var slot struct{ Lost, Active bool }
		there, err := queryJSON(ctx, conn, slotState, &slot)
		switch {
		case err != nil:
			return err
		case there && (!slot.Lost || slot.Active):
			return nil
		case there:
			s.log.Warn("replication slot has lost WAL: making it anew", "slot", StandbyName)
			if err := Execute(ctx, conn, `SELECT pg_drop_replication_slot('`+StandbyName+`')`); err != nil {
				return err
			}
		}
		return Execute(ctx, conn, `SELECT pg_create_physical_replication_slot('`+StandbyName+`', true)`)
	})
	if err != nil {
		return fmt.Errorf("ensure slot: %w", err)
	}
	return nil
}

// dropUnusedSlots drops the slots that are not in use. If one comes into use meanwhile, it stays,
// and others may too; dropOldSlots repeats until none is left.
func dropUnusedSlots(ctx context.Context, conn *pgconn.PgConn) error {
	err := Execute(ctx, conn, `SELECT pg_drop_replication_slot(slot_name)
		FROM pg_replication_slots WHERE NOT active AND NOT temporary`)
	if SQLState(err) == objectInUse {
		return nil
	}
	return err
}

// dropSlotsWithin bounds the wait for walsenders that hold slots. They react to a signal within
// milliseconds.
const dropSlotsWithin = 2 * time.Second

// dropOldSlots drops a former primary's slots, which would keep WAL for nobody. Start drops them
// too, but the old standby may be faster: it still considers this node its upstream, connects
// again, and keeps its slot in use until it is promoted itself.
func (s *Server) dropOldSlots(ctx context.Context, conn *pgconn.PgConn) error {
	ctx, cancel := context.WithTimeout(ctx, dropSlotsWithin)
	defer cancel()
	left := 0
	what := func() string { return fmt.Sprintf("%d replication slots of a former primary are in use", left) }
	return poll(ctx, pollProcesses, what, func() (bool, error) {
		if err := dropUnusedSlots(ctx, conn); err != nil {
			return false, err
		}
		// Count slots that were just released, too, so that the next round drops them.
		const query = `SELECT to_json(count(CASE WHEN active THEN pg_terminate_backend(active_pid) ELSE true END))
			FROM pg_replication_slots WHERE NOT temporary`
		_, err := queryJSON(ctx, conn, query, &left)
		return left == 0, err
	})
}

// objectInUse is the SQLSTATE when a slot was taken into use just before it could be dropped.
const objectInUse = "55006"

// DropStaleWalsenders ends the standby's connections that have been silent for longer than
// silentFor, and returns how many, because a dead one would keep the slot in use. Silence is
// measured as in Standby.ReplyAge, so Observe must have been called for at least that long.
func (s *Server) DropStaleWalsenders(ctx context.Context, silentFor time.Duration) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, observeWithin)
	defer cancel()
	s.monitor.busy.Lock()
	defer s.monitor.busy.Unlock()
	n, err := s.dropStale(ctx, silentFor)
	if err != nil {
		s.monitor.drop()
		return n, fmt.Errorf("drop stale walsenders: %w", err)
	}
	return n, nil
}

func (s *Server) dropStale(ctx context.Context, silentFor time.Duration) (int, error) {
	o, err := s.observe(ctx)
	if err != nil {
		return 0, err
	}
	var n int
	var errs []error
	for _, st := range o.Standbys {
		if st.AppName != StandbyName || st.ReplyAge <= silentFor {
			continue
		}
		s.log.Warn("ending a silent walsender", "pid", st.PID, "silentFor", st.ReplyAge)
		if err := terminateBackend(ctx, s.monitor.conn, st.PID, StandbyName); err != nil {
			errs = append(errs, err)
			continue
		}
		n++
	}
	return n, errors.Join(errs...)
}

// terminateBackend ends a walsender if it still has this name.
func terminateBackend(ctx context.Context, conn *pgconn.PgConn, pid int, appName string) error {
	return Execute(ctx, conn, fmt.Sprintf(
		`SELECT pg_terminate_backend(pid) FROM pg_stat_replication WHERE pid = %d AND application_name = '%s'`, pid, appName))
}
