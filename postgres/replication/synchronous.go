package replication

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/record"
	"kineshim/postgres"
	"kineshim/postgres/pgsession"
)

// pollSync is how often ProveSync checks the standby.
const pollSync = 5 * time.Millisecond

// ProveSync returns when no commit can be acknowledged without the standby, and the standby has
// everything that has been committed so far. It takes the end of WAL on this disk, waits until the
// standby, streaming and counted as synchronous, has flushed it too, and returns that position.
//
// Call DisconnectSolo first: kineshim must not acknowledge commits itself (ErrSoloConnected).
// ErrUnsafeSettings means that a session could commit without waiting. If ctx is done, nothing has
// been proved.
func (pr *Primary) ProveSync(ctx context.Context) (record.LSN, error) {
	if pr.SoloConnected() {
		return 0, fmt.Errorf("prove synchronous: %w", postgres.ErrSoloConnected)
	}
	target, err := pr.proveSync(ctx)
	if err != nil {
		return 0, fmt.Errorf("prove synchronous: %w", err)
	}
	pr.log.Info("verified that commits wait for the standby", "lsn", target)
	return target, nil
}

func (pr *Primary) proveSync(ctx context.Context) (target record.LSN, err error) {
	// A new session, because a setting may have changed for new sessions only.
	conn, err := pr.process.Connect(ctx, postgres.Database, "on")
	if err != nil {
		return 0, err
	}
	defer pgsession.CloseSession(conn)
	if err := pgsession.MustBePrimary(ctx, conn); err != nil {
		return 0, err
	}
	if err := pr.mustBeSynchronous(ctx, conn); err != nil {
		return 0, err
	}
	if _, err := pgsession.QueryJSON(ctx, conn, `SELECT to_json(pg_current_wal_flush_lsn())`, &target); err != nil {
		return 0, err
	}
	return target, pr.awaitStandby(ctx, conn, target, pollSync)
}

// pollStandby is how often AwaitStandby checks. Writes have stopped by then, and requests are
// waiting; usually the first or second check succeeds.
const pollStandby = time.Millisecond

// AwaitStandby returns when the standby has flushed everything that this primary had flushed at the
// time of the call, and returns that position. Kineshim must not acknowledge commits itself
// (ErrSoloConnected).
func (pr *Primary) AwaitStandby(ctx context.Context) (target record.LSN, err error) {
	err = pr.process.WithSession(ctx, func(conn *pgconn.PgConn) error {
		if err := pgsession.MustBePrimary(ctx, conn); err != nil {
			return err
		}
		if _, err := pgsession.QueryJSON(ctx, conn, `SELECT to_json(pg_current_wal_flush_lsn())`, &target); err != nil {
			return err
		}
		return pr.awaitStandby(ctx, conn, target, pollStandby)
	})
	if err != nil {
		return 0, fmt.Errorf("await standby: %w", err)
	}
	return target, nil
}

// awaitStandby waits until the standby counts as synchronous and has WAL up to target, while
// kineshim doesn't acknowledge.
func (pr *Primary) awaitStandby(
	ctx context.Context, conn *pgconn.PgConn, target record.LSN, every time.Duration,
) error {
	const query = `SELECT json_build_object(
		'solo', count(*) FILTER (WHERE application_name = '` + postgres.SoloName + `'),
		'seen', count(*) FILTER (WHERE application_name = '` + postgres.StandbyName + `'),
		'flush', coalesce(max(flush_lsn) FILTER (WHERE application_name = '` + postgres.StandbyName + `'
			AND state = 'streaming' AND sync_state IN ('sync', 'quorum')), '0/0')) FROM pg_stat_replication`
	var at struct {
		Solo, Seen int
		Flush      record.LSN
	}
	what := func() string {
		if at.Seen == 0 {
			return "the standby is not connected"
		}
		return fmt.Sprintf("the standby has %v of %v", at.Flush, target)
	}
	return postgres.Poll(ctx, every, what, func() (bool, error) {
		if _, err := pgsession.QueryJSON(ctx, conn, query, &at); err != nil {
			return false, err
		}
		if at.Solo != 0 {
			return false, postgres.ErrSoloConnected
		}
		return at.Flush >= target, nil
	})
}

// syncState is everything that decides whether commits wait.
type syncState struct {
	Names, Level string
	// Overrides lists another synchronous_commit for kineshim's own roles or databases.
	// Applications may override it for theirs: that weakens only their own commits, and must not
	// keep the cluster from serving.
	Overrides string
}

const syncQuery = `SELECT json_build_object(
	'names', current_setting('synchronous_standby_names'),
	'level', current_setting('synchronous_commit'),
	'overrides', (SELECT coalesce(string_agg(coalesce(r.rolname, 'all roles') || ' in '
		|| coalesce(d.datname, 'all databases') || ': ' || c, ', '), '')
		FROM pg_db_role_setting s CROSS JOIN unnest(s.setconfig) c LEFT JOIN pg_roles r ON r.oid = s.setrole
			LEFT JOIN pg_database d ON d.oid = s.setdatabase
		WHERE (s.setrole = 0 OR r.rolname IN ('` + postgres.Superuser + `', '` + postgres.ReplicationRole + `',
			'` + postgres.KineRole + `'))
			AND (s.setdatabase = 0 OR d.datname IN ('` + postgres.Database + `', 'postgres'))
			AND c LIKE 'synchronous_commit=%' AND c <> 'synchronous_commit=on' AND c <> 'synchronous_commit=remote_apply'))`

// mustBeSynchronous returns ErrUnsafeSettings unless commits wait, in this session and in all
// others that don't override it.
//
// Waiting also requires a flag in shared memory, which the checkpointer sets when it starts, from
// the names on the command line. Start has waited for that, and shared memory lasts as long as the
// postmaster.
func (pr *Primary) mustBeSynchronous(ctx context.Context, conn *pgconn.PgConn) error {
	var g syncState
	if _, err := pgsession.QueryJSON(ctx, conn, syncQuery, &g); err != nil {
		return err
	}
	switch {
	case g.Names != postgres.SynchronousStandbyNames:
		return fmt.Errorf("%w: synchronous_standby_names is %q", postgres.ErrUnsafeSettings, g.Names)
	case g.Level != "on":
		return fmt.Errorf("%w: synchronous_commit is %q", postgres.ErrUnsafeSettings, g.Level)
	case g.Overrides != "":
		return fmt.Errorf("%w: %s: ALTER ROLE or ALTER DATABASE … RESET synchronous_commit", postgres.ErrUnsafeSettings,
			g.Overrides)
	}
	return nil
}

// acknowledged is how much WAL the standby has on its disk, or kineshim has acknowledged in its
// place.
const acknowledged = `SELECT to_json(coalesce(max(flush_lsn), '0/0')) FROM pg_stat_replication
	WHERE application_name IN ('` + postgres.StandbyName + `', '` + postgres.SoloName + `') AND state = 'streaming' ` +
	`AND sync_state IN ('sync', 'quorum')`

// AwaitCommitted returns when everything that this primary had committed before the call has been
// acknowledged as a commit must be. It is for commits whose own wait was canceled.
func (pr *Primary) AwaitCommitted(ctx context.Context) error {
	err := pr.process.WithSession(ctx, func(conn *pgconn.PgConn) error {
		if err := pgsession.MustBePrimary(ctx, conn); err != nil {
			return err
		}
		var target, have record.LSN
		if _, err := pgsession.QueryJSON(ctx, conn, `SELECT to_json(pg_current_wal_flush_lsn())`, &target); err != nil {
			return err
		}
		what := func() string { return fmt.Sprintf("%v of %v is acknowledged", have, target) }
		return postgres.Poll(ctx, pollStandby, what, func() (bool, error) {
			_, err := pgsession.QueryJSON(ctx, conn, acknowledged, &have)
			return have >= target, err
		})
	})
	if err != nil {
		return fmt.Errorf("wait for commits to be acknowledged: %w", err)
	}
	return nil
}
