package pgupgrade

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/record"
	"kineshim/postgres/pgsession"
)

// Status is the state of the copy.
type Status struct {
	// Whole are the databases that are copied and kept up to date.
	Whole []string
	// LagBytes is the WAL that the primary has written and the copy has not processed yet.
	LagBytes uint64
	// Behind are databases that aren't being followed at the moment. If one stays here, the
	// successor's log has the reason.
	Behind []string
	// Lost are databases for which the primary has removed WAL that is needed. Fill copies them
	// again.
	Lost []string
}

// follower is a slot on the primary.
type follower struct {
	Slot          string
	Works, Active bool
	Lag           int64
	Confirmed     record.LSN
}

const followersQuery = `SELECT coalesce(json_agg(json_build_object('slot', slot_name, 'active', active, ` +
	`'works', ` + slotWorks + `,
	'confirmed', coalesce(confirmed_flush_lsn, '0/0'), 'lag', coalesce(pg_wal_lsn_diff(pg_current_wal_flush_lsn(),
		confirmed_flush_lsn), 0)::bigint)), '[]')
	FROM pg_replication_slots WHERE slot_name LIKE '` + mark + `%'`

// Status queries the primary. It is cheap, and may be called while Fill or Compare is running.
func (u *Successor) Status(ctx context.Context) (Status, error) {
	var s Status
	p, err := u.read()
	if err != nil {
		return s, err
	}
	var all []follower
	err = in(ctx, u.onSource, "postgres",
		func(conn *pgconn.PgConn) error { return query(ctx, conn, followersQuery, &all) })
	if err != nil {
		return s, fmt.Errorf("query the new database's progress: %w", err)
	}
	for name, f := range p.Databases {
		if f.Schema == "" {
			continue
		}
		s.Whole = append(s.Whole, name)
		if f.Slot == "" {
			continue
		}
		i := slices.IndexFunc(all, func(o follower) bool { return o.Slot == f.Slot })
		switch {
		case i < 0 || !all[i].Works:
			s.Lost = append(s.Lost, name)
			continue
		case !all[i].Active:
			s.Behind = append(s.Behind, name)
		}
		s.LagBytes = max(s.LagBytes, uint64(max(0, all[i].Lag)))
	}
	slices.Sort(s.Whole)
	slices.Sort(s.Behind)
	slices.Sort(s.Lost)
	return s, nil
}

// ErrLost: the primary has removed WAL that the copy needs. Fill copies the affected databases
// again.
var ErrLost = errors.New(
	"the primary has removed WAL that the copy needs: if this happens again, raise postgres.slot_keep")

// pollPosition is how often the primary is polled for the copy's position, while its clients wait.
const pollPosition = 2 * time.Millisecond

// position returns the end of everything committed on the primary so far. It commits a message,
// which makes PostgreSQL flush its WAL, because only flushed WAL is sent.
func position(ctx context.Context, conn *pgconn.PgConn) (record.LSN, error) {
	var at record.LSN
	if err := query(ctx, conn, `SELECT to_json(pg_current_wal_insert_lsn())`, &at); err != nil {
		return 0, err
	}
	return at, pgsession.Execute(ctx, conn, `SELECT pg_logical_emit_message(true, '`+mark+`', '')`)
}

// await returns when the copy has flushed everything that was committed before the position.
func await(ctx context.Context, conn *pgconn.PgConn, at record.LSN, slots []string) error {
	for {
		var all []follower
		if err := query(ctx, conn, followersQuery, &all); err != nil {
			return err
		}
		var behind []string
		for _, slot := range slots {
			i := slices.IndexFunc(all, func(o follower) bool { return o.Slot == slot })
			switch {
			case i < 0 || !all[i].Works:
				return fmt.Errorf("%w (slot %s)", ErrLost, slot)
			case all[i].Confirmed < at:
				behind = append(behind, fmt.Sprintf("%s has %v", slot, all[i].Confirmed))
			}
		}
		if len(behind) == 0 {
			return nil
		}
		select {
		case <-time.After(pollPosition):
		case <-ctx.Done():
			return fmt.Errorf("the new database has not reached %v yet: %s: %w", at, strings.Join(behind, ", "), ctx.Err())
		}
	}
}
