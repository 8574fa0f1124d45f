package replication

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/postgres"
	"kineshim/postgres/pgmonitor"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/postmaster"
)

// Primary controls a read-write server. It never takes the operation lock, and is safe for
// concurrent use.
type Primary struct {
	log     *slog.Logger
	dialer  *pgsession.Dialer
	process *postmaster.Supervisor

	solo  solo
	epoch epochCommits
}

// NewPrimary returns a Primary that uses the given parts.
func NewPrimary(log *slog.Logger, dialer *pgsession.Dialer, process *postmaster.Supervisor) *Primary {
	return &Primary{log: log, dialer: dialer, process: process}
}

// slotState queries the standby's slot.
const slotState = `SELECT json_build_object('lost', ` + pgmonitor.SlotLostCondition + `, 'active', active)
	FROM pg_replication_slots WHERE slot_name = '` + postgres.StandbyName + `'`

// EnsureSlot creates the standby's replication slot on a primary, which keeps WAL that the standby
// has not received, up to Config.SlotKeep. A slot that has lost WAL is replaced: a standby that
// needs the lost WAL can't follow either way.
func (pr *Primary) EnsureSlot(ctx context.Context) error {
	err := pr.process.WithSession(ctx, func(conn *pgconn.PgConn) error {
		if err := pgsession.MustBePrimary(ctx, conn); err != nil {
			return err
		}
		var slot struct{ Lost, Active bool }
		there, err := pgsession.QueryJSON(ctx, conn, slotState, &slot)
		switch {
		case err != nil:
			return err
		case there && (!slot.Lost || slot.Active):
			return nil
		case there:
			pr.log.Warn("replication slot has lost WAL; recreating it", "slot", postgres.StandbyName)
			if err := pgsession.Execute(ctx, conn, `SELECT pg_drop_replication_slot('`+postgres.StandbyName+`')`); err != nil {
				return err
			}
		}
		return pgsession.Execute(ctx, conn, `SELECT pg_create_physical_replication_slot('`+postgres.StandbyName+`', true)`)
	})
	if err != nil {
		return fmt.Errorf("ensure slot: %w", err)
	}
	return nil
}

// EndSessions terminates all sessions except kineshim's own, and returns when they have exited. The
// caller must block new ones. A commit that was waiting for the standby may become visible, though
// it was never acknowledged to its client.
func (pr *Primary) EndSessions(ctx context.Context) error {
	err := pr.process.WithSession(ctx, func(conn *pgconn.PgConn) error {
		for {
			var left int
			_, err := pgsession.QueryJSON(ctx, conn, `SELECT to_json(count(pg_terminate_backend(pid))) FROM pg_stat_activity
				WHERE backend_type = 'client backend'
					AND coalesce(usename, '') NOT IN ('`+postgres.Superuser+`', '`+postgres.ReplicationRole+`')`, &left)
			if err != nil || left == 0 {
				return err
			}
			select {
			case <-time.After(pollSessions):
			case <-ctx.Done():
				return fmt.Errorf("%d sessions remain: %w", left, ctx.Err())
			}
		}
	})
	if err != nil {
		return fmt.Errorf("terminate sessions: %w", err)
	}
	return nil
}

// pollSessions is how often EndSessions checks whether the sessions have exited, which takes
// milliseconds.
const pollSessions = 5 * time.Millisecond

// pollSentinel is how often OpenSentinel tries again, as after a prewarmed session has died.
const pollSentinel = 20 * time.Millisecond

// OpenSentinel opens a Sentinel as soon as the server accepts sessions and keeps them. The caller
// closes it.
func (pr *Primary) OpenSentinel(ctx context.Context) (*pgsession.Sentinel, error) {
	c, err := pr.process.Current()
	if err != nil {
		return nil, fmt.Errorf("sentinel: %w", err)
	}
	var se *pgsession.Sentinel
	var last error
	what := func() string { return fmt.Sprintf("the server is not accepting connections (%v)", last) }
	err = postgres.Poll(ctx, pollSentinel, what, func() (bool, error) {
		if se, last = pr.openSentinel(ctx, c); last == nil {
			return true, nil
		}
		if state := pgsession.SQLState(last); c.Exited() || state != "" && state != pgsession.CannotConnectNow {
			return false, last
		}
		return false, nil
	})
	if err != nil {
		return nil, fmt.Errorf("sentinel: %w", err)
	}
	return se, nil
}

func (pr *Primary) openSentinel(ctx context.Context, c *postmaster.Child) (*pgsession.Sentinel, error) {
	conn, err := c.PrewarmedOr(ctx, postmaster.ForSentinel, pr.sentinelSession)
	if err != nil {
		return nil, err
	}
	se, err := pgsession.NewSentinel(ctx, conn)
	if err != nil {
		pgsession.CloseSession(conn)
	}
	return se, err
}

func (pr *Primary) sentinelSession(ctx context.Context) (*pgconn.PgConn, error) {
	return pr.process.Connect(ctx, "postgres", "on")
}
