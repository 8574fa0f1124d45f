package pgupgrade

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"kineshim/postgres/pgsession"

	"github.com/jackc/pgx/v5/pgconn"
)

const (
	// slotTimeout limits the creation of a slot, for which PostgreSQL waits until all currently
	// open transactions have ended.
	slotTimeout = 5 * time.Minute
	// cleanTimeout limits the wait for sessions that hold our slots to exit. They react to a signal
	// within milliseconds.
	cleanTimeout = 10 * time.Second
	// cleanLockTimeout keeps one application's open transaction from delaying the others' cleanup.
	cleanLockTimeout = time.Second
	// publishLockTimeout limits the wait for a lock behind which applications' statements may queue
	// up.
	publishLockTimeout = 10 * time.Second
)

// ErrNotPrimary: the peer isn't the primary, so there is nothing to copy.
var ErrNotPrimary = errors.New("the other node's PostgreSQL is not a primary")

// identify returns a primary's identity. pg_control lags behind a promotion until the next
// checkpoint, but the name of the current WAL file doesn't.
func identify(ctx context.Context, conn *pgconn.PgConn) (identity, error) {
	var primary bool
	if err := query(ctx, conn, `SELECT to_json(NOT pg_is_in_recovery())`, &primary); err != nil {
		return identity{}, err
	}
	if !primary {
		return identity{}, ErrNotPrimary
	}
	var answer struct {
		System uint64 `json:",string"`
		File   string
		Major  int
	}
	err := query(ctx, conn,
		`SELECT json_build_object('system', system_identifier::text, 'file', pg_walfile_name(pg_current_wal_lsn()),
		'major', current_setting('server_version_num')::int / 10000) FROM pg_control_system()`,
		&answer)
	if err != nil {
		return identity{}, err
	}
	id := identity{SystemID: answer.System, Major: answer.Major}
	if _, err := fmt.Sscanf(answer.File, "%8X", &id.Timeline); err != nil {
		return identity{}, fmt.Errorf("WAL file %q: %w", answer.File, err)
	}
	return id, nil
}

// Clean removes everything that a Successor has created on a primary. It needs no Successor, so the
// primary's own node can call it when no upgrade is running.
func Clean(ctx context.Context, connect Connect) error {
	conn, err := session(ctx, connect, "postgres")
	if err != nil {
		return fmt.Errorf("clean up after an upgrade: %w", err)
	}
	defer pgsession.CloseSession(conn)
	if err := clean(ctx, connect, conn); err != nil {
		return fmt.Errorf("clean up after an upgrade: %w", err)
	}
	return nil
}

// clean drops the publications first, because they may block applications' updates, and a slot can
// be stuck. A copy that misses changes meanwhile can't take over: the publication is one of the
// definitions that Finish compares.
func clean(ctx context.Context, connect Connect, conn *pgconn.PgConn) error {
	var databases []string
	if err := query(ctx, conn, `SELECT coalesce(json_agg(datname), '[]') FROM pg_database WHERE datallowconn`,
		&databases); err != nil {
		return err
	}
	var errs []error
	for _, name := range databases {
		errs = append(errs, in(ctx, connect, name, func(conn *pgconn.PgConn) error {
			return unpublish(ctx, conn, cleanLockTimeout)
		}))
	}

	errs = append(errs, dropSlots(ctx, conn, mark+"%"))
	return errors.Join(errs...)
}

// dropSlots terminates our sessions, which may hold slots or be creating some, and drops the slots
// whose names match the pattern.
func dropSlots(ctx context.Context, conn *pgconn.PgConn, like string) error {
	ctx, cancel := context.WithTimeout(ctx, cleanTimeout)
	defer cancel()
	pattern := quote(like)
	for {
		var left int
		err := query(ctx, conn, `SELECT to_json(count(pg_terminate_backend(active_pid))) FROM pg_replication_slots
			WHERE slot_name LIKE `+pattern+` AND active_pid IS NOT NULL`, &left)
		if err != nil {
			return err
		}
		err = pgsession.Execute(ctx, conn,
			`SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name LIKE `+pattern+` AND NOT `+
				`active`)
		if err != nil && pgsession.SQLState(err) != objectInUse { // a session has taken it again
			return err
		}
		if err == nil && left == 0 {
			return nil
		}
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
			return fmt.Errorf("%d replication slots are still in use: %w", left, ctx.Err())
		}
	}
}

// objectInUse is the SQLSTATE for a slot that is in use.
const objectInUse = "55006"

// publish creates the publication of a database's tables. It has a fixed list of tables, because an
// application must still be able to update a table that it creates later, perhaps without a key.
func publish(ctx context.Context, conn *pgconn.PgConn, tables []string) error {
	if err := unpublish(ctx, conn, publishLockTimeout); err != nil {
		return err
	}
	if len(tables) == 0 {
		return nil
	}
	return pgsession.Execute(ctx, conn, `CREATE PUBLICATION `+mark+` FOR TABLE ONLY `+strings.Join(tables, ", ONLY "))
}

// unpublish drops the publication. The session keeps the lock timeout.
func unpublish(ctx context.Context, conn *pgconn.PgConn, lockTimeout time.Duration) error {
	return pgsession.Execute(ctx, conn,
		fmt.Sprintf(`SET lock_timeout = %d; DROP PUBLICATION IF EXISTS %s`, lockTimeout.Milliseconds(), mark))
}

// moment is the point at which a replication slot begins.
type moment struct {
	// snapshot shows the database at that point, while conn is open and idle.
	snapshot string
	conn     *pgconn.PgConn
}

// begin creates a slot. The publication must exist already, because decoding uses the catalog as it
// was at that time.
func (f *filling) begin(ctx context.Context, database, slot string) (*moment, error) {
	settings := sessionSettings(f.source.Major)
	settings["replication"] = "database"
	conn, err := f.onSource(ctx, database, settings)
	if err != nil {
		return nil, err
	}
	bounded, cancel := context.WithTimeout(ctx, slotTimeout)
	defer cancel()
	results, err := conn.Exec(bounded, `CREATE_REPLICATION_SLOT `+slot+` LOGICAL pgoutput`).ReadAll()
	if err == nil && (len(results) != 1 || len(results[0].Rows) != 1 || len(results[0].Rows[0]) < 3) {
		err = errors.New("unexpected answer")
	}
	if err != nil {
		pgsession.CloseSession(conn)
		if bounded.Err() != nil && ctx.Err() == nil {
			err = fmt.Errorf("a transaction has been open on the primary for %v: "+
				"commit or terminate it (see xact_start in pg_stat_activity): %w",
				slotTimeout, err)
		}
		return nil, fmt.Errorf("create a replication slot: %w", err)
	}
	return &moment{snapshot: string(results[0].Rows[0][2]), conn: conn}, nil
}
