package kinetable

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/timers"
	"kineshim/kineshim/kinetable/activity"
	"kineshim/kineshim/kinetable/schema"
)

const (
	// lockTimeout is how long a takeover waits for another engine or other writers to finish. An engine
	// that is shutting down needs five seconds at most.
	lockTimeout = 20 * time.Second
	// lockTry is the timeout for one attempt to get the engine lock. Between two attempts, the
	// takeover looks up who holds it.
	lockTry = 500 * time.Millisecond
	// tableTimeout is how long a takeover waits for kine's table to be free of readers as well, if it
	// must change something.
	tableTimeout = 60 * time.Second
	// tableTry is the timeout for one attempt to lock kine's table, during which everyone else queues
	// behind it. It must be longer than PostgreSQL's deadlock_timeout of a second, after which
	// autovacuum gives way.
	tableTry = 3 * time.Second
	// tablePause lets the others continue between two attempts.
	tablePause = 500 * time.Millisecond
	// pollEvery is how often a takeover checks whether a writer has finished.
	pollEvery = 20 * time.Millisecond
	// answerReserve is the part of the caller's timeout that is reserved for identifying the blocking
	// sessions.
	answerReserve = 200 * time.Millisecond
	// rounds limits how often the catalog is changed: once, and again if a kine that was just starting
	// has changed it meanwhile.
	rounds = 3
	// warnShare is the fraction of used IDs above which a warning is logged.
	warnShare = 0.8
)

// lockNotAvailable is PostgreSQL's code for a lock timeout.
const lockNotAvailable = "55P03"

// enterSQL applies the settings of the writing session, whatever the role and the database set, and
// takes the locks if they are free. transaction_timeout exists since PostgreSQL 17. lz4, which
// compresses ten times as fast as PostgreSQL's own method, exists if PostgreSQL was built with it.
var enterSQL = fmt.Sprintf(`SET synchronous_commit = on;
	SELECT set_config('transaction_timeout', '0', false) WHERE current_setting('transaction_timeout', true) IS NOT NULL;
	SELECT set_config(name, 'lz4', false) FROM pg_settings WHERE name = 'default_toast_compression'
		AND 'lz4' = ANY (enumvals);
	SELECT CASE WHEN pg_try_advisory_lock(%[1]d) THEN %[2]s END;`, schema.EngineLock, sessionLockSQL)

// sessionLockSQL runs only while the engine lock is held, so it doesn't wait long.
var sessionLockSQL = fmt.Sprintf("concat(pg_advisory_lock(%d, nullif(current_setting('%s', true), '')::integer), "+
	"set_config('%s', 'on', false))", schema.SessionLockClass, schema.SessionSetting, schema.WriterSetting)

// takeOver makes kine's table ours in the session that will write, before it is hijacked. It
// returns when the session holds the engine lock, no other session is writing and everything is in
// place. The locks are released with the session, so after an error the caller must close it. All
// changes are made in one transaction, so a failed takeover leaves the table to kine as it was.
//
// Every query for the row compact_rev_key contains the name as a literal: then a partial index
// serves it, rather than a scan of the table.
func takeOver(ctx context.Context, session *Session, log *slog.Logger) (schema.Shape, error) {
	t := &takeover{Session: session, log: log}
	sh, err := t.run(ctx)
	if err != nil {
		return schema.Shape{}, fmt.Errorf("take the table over: %w", err)
	}
	return sh, nil
}

// inspection is what a takeover finds.
type inspection struct {
	activity.Snapshot
	schema.Catalog
}

// check returns why the database can't be used, and what to do about it.
func (s *inspection) check() error {
	switch {
	case s.InRecovery:
		return errors.New("this PostgreSQL is a standby")
	case s.Session == 0:
		return errors.New("the connection has no session number of its engine")
	case s.SynchronousCommit != "on":
		return fmt.Errorf("synchronous_commit is %q although it was set to on", s.SynchronousCommit)
	}
	return s.Catalog.Check()
}

// takeover is one running takeover.
type takeover struct {
	*Session
	log *slog.Logger
}

func (t *takeover) run(ctx context.Context) (schema.Shape, error) {
	s, err := t.enter(ctx)
	if err != nil {
		return schema.Shape{}, err
	}
	if s.InRecovery || s.Session == 0 {
		return schema.Shape{}, s.check()
	}
	if !s.Locked {
		if s, err = t.waitForLock(ctx); err != nil {
			return schema.Shape{}, err
		}
	}
	t.warnOfOthers(s)
	for range rounds {
		if err := s.check(); err != nil {
			return schema.Shape{}, err
		}
		todo := s.Pending()
		if len(todo) == 0 {
			if err := t.waitForWriters(ctx, s); err != nil {
				return schema.Shape{}, err
			}
			c, err := t.contents(ctx, &s.Catalog)
			if err != nil {
				return schema.Shape{}, err
			}
			if c.States == 1 && len(c.Compact) == 1 {
				return t.finish(ctx, s, c)
			}
		}
		if err := t.change(ctx, s, todo); err != nil {
			return schema.Shape{}, err
		}
		if s, err = t.inspect(ctx, ""); err != nil {
			return schema.Shape{}, err
		}
	}
	return schema.Shape{}, fmt.Errorf("another process keeps changing kine's table: %s", strings.Join(s.Pending(), "; "))
}

// enter runs enterSQL and inspects the database. It uses the catalog from the rehearsal, unless a
// kine has started since.
func (t *takeover) enter(ctx context.Context) (*inspection, error) {
	if t.rehearsed == nil {
		return t.inspect(ctx, enterSQL)
	}
	s := &inspection{Catalog: *t.rehearsed}
	if err := t.ask(ctx, enterSQL+t.activitySQL, &s.Snapshot); err != nil {
		return nil, fmt.Errorf("inspect sessions: %w", err)
	}
	if s.KineMayWrite {
		return t.inspect(ctx, "")
	}
	return s, nil
}

// finish raises the sequence if it is behind, so that kine could continue. It never lowers it,
// since the newest rows may be compacted.
func (t *takeover) finish(ctx context.Context, s *inspection, c contents) (schema.Shape, error) {
	sh := s.Shape()
	if last := s.Table.Sequence.Last; last == nil || *last < c.Last {
		if _, err := t.conn.Exec(ctx, setSequence(s, c.Last)); err != nil {
			return schema.Shape{}, fmt.Errorf("set the sequence: %w", err)
		}
	}
	if float64(c.Last) > warnShare*float64(sh.MaxID) {
		t.log.Warn("the table is running out of row IDs", "last", c.Last, "greatest", sh.MaxID, "do", fmt.Sprintf(
			"stop kineshim and run: ALTER TABLE %s %s; ALTER SEQUENCE %s AS BIGINT;",
			s.Qualified("kine"), widenColumns, sh.Sequence))
	}
	return sh, nil
}

func setSequence(s *inspection, last int64) string {
	return fmt.Sprintf("SELECT setval(%s, %d)", schema.Quote(s.Table.Sequence.Qualified()), last)
}

// inspect runs statements and then inspects the database, in one round trip.
func (t *takeover) inspect(ctx context.Context, before string) (*inspection, error) {
	s := new(inspection)
	if err := t.ask(ctx, before+t.activitySQL+";"+t.catalogSQL, &s.Snapshot, &s.Catalog); err != nil {
		return nil, fmt.Errorf("read the catalog: %w", err)
	}
	return s, nil
}

// ask runs statements and decodes the last len(to) results. Each must be one row of JSON.
func (s *Session) ask(ctx context.Context, sql string, to ...any) error {
	results, err := s.conn.PgConn().Exec(ctx, sql).ReadAll()
	if err != nil {
		return err
	}
	for i, r := range results[len(results)-len(to):] {
		if len(r.Rows) != 1 {
			return errors.New("no result")
		}
		if err := json.Unmarshal(r.Rows[0][0], to[i]); err != nil {
			return err
		}
	}
	return nil
}

// until returns the deadline for a wait with the given timeout.
func until(ctx context.Context, timeout time.Duration) time.Time {
	end := time.Now().Add(timeout)
	if deadline, ok := ctx.Deadline(); ok && deadline.Add(-answerReserve).Before(end) {
		end = deadline.Add(-answerReserve)
	}
	return end
}

// waitForLock waits for the engine lock in PostgreSQL's queue, so that later sessions wait or are
// refused behind it.
func (t *takeover) waitForLock(ctx context.Context) (*inspection, error) {
	begin, end := time.Now(), until(ctx, lockTimeout)
	var said []int
	for {
		holders, err := t.backends(ctx, "granted AND "+schema.IsEngineLock)
		if err != nil {
			return nil, err
		}
		who := activity.Describe(holders)
		if now := pids(holders); !slices.Equal(now, said) {
			t.log.Warn("waiting for the lock on kine's table", "holder", who)
			said = now
		}
		left := time.Until(end)
		if left <= 0 {
			return nil, fmt.Errorf("kine's table is in use by %s: timeout after waiting %v for the lock", who,
				time.Since(begin).Round(100*time.Millisecond))
		}
		s, err := t.inspect(ctx,
			fmt.Sprintf("SET lock_timeout = %d; SELECT pg_advisory_lock(%d); SET lock_timeout = 0; SELECT %s; ",
				max(1, min(left, lockTry).Milliseconds()), schema.EngineLock, sessionLockSQL))
		if !isLockTimeout(err) {
			return s, err
		}
	}
}

func isLockTimeout(err error) bool {
	var refused *pgconn.PgError
	return errors.As(err, &refused) && refused.Code == lockNotAvailable
}

// backends returns the other sessions whose locks a condition on pg_locks selects.
func (t *takeover) backends(ctx context.Context, condition string) ([]activity.Backend, error) {
	var found []activity.Backend
	err := t.ask(ctx, `SELECT coalesce(json_agg(json_build_object('pid', coalesce(l.pid, 0), 'application',
		coalesce(a.application_name, ''), 'user', coalesce(a.usename, ''), 'state', coalesce(a.state, ''), 'mode', l.mode,
		'transaction', l.virtualtransaction)), '[]')
		FROM pg_locks l LEFT JOIN pg_stat_activity a USING (pid)
		WHERE l.pid IS DISTINCT FROM pg_backend_pid() AND `+condition, &found)
	if err != nil {
		return nil, fmt.Errorf("check who holds a lock: %w", err)
	}
	return found, nil
}

// pids returns the process IDs, to tell whether a log line would be new.
func pids(sessions []activity.Backend) []int {
	var all []int
	for _, b := range sessions {
		all = append(all, b.PID)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// warnOfOthers logs sessions that aren't ours. They need not be a fault, but nothing else should
// use this database.
func (t *takeover) warnOfOthers(s *inspection) {
	if len(s.Others) > 0 {
		t.log.Warn("unexpected sessions are connected to kine's database; only kineshim should use it",
			"sessions", activity.Describe(s.Others))
	}
}

// waitForWriters waits for the sessions that were writing at the time of the inspection, such as an old
// engine's, with the engine lock held. Later ones are refused.
func (t *takeover) waitForWriters(ctx context.Context, s *inspection) error {
	if len(s.Writers) == 0 {
		return nil
	}
	var transactions []string
	for _, w := range s.Writers {
		transactions = append(transactions, schema.Quote(w.Transaction))
	}
	condition := activity.IsWriter +
		" AND locktype = 'relation' AND relation = to_regclass('kine') AND virtualtransaction IN (" +
		strings.Join(transactions, ", ") + ")"
	for begin, end := time.Now(), until(ctx, lockTimeout); ; {
		writers, err := t.backends(ctx, condition)
		if err != nil || len(writers) == 0 {
			return err
		}
		if time.Now().After(end) {
			return fmt.Errorf("kine's table is being written to by %s: timeout after %v", activity.Describe(writers),
				time.Since(begin).Round(100*time.Millisecond))
		}
		if !timers.Sleep(ctx, pollEvery) {
			return ctx.Err()
		}
	}
}

// change makes the table ours, or leaves everything as it is. It needs an exclusive lock on the
// table.
func (t *takeover) change(ctx context.Context, s *inspection, todo []string) error {
	begin, end := time.Now(), until(ctx, tableTimeout)
	var said []int
	for {
		left := time.Until(end)
		err := t.changeOnce(ctx, s, todo, max(time.Millisecond, min(left, tableTry)))
		if !isLockTimeout(err) {
			return err
		}
		users, whoErr := t.backends(ctx, "granted AND locktype = 'relation' AND relation = to_regclass('kine')")
		if whoErr != nil {
			return whoErr
		}
		who := activity.Describe(users)
		if left <= tableTry {
			return fmt.Errorf("kine's table must be changed, but it is in use by %s: timeout after %v", who,
				time.Since(begin).Round(100*time.Millisecond))
		}
		if now := pids(users); !slices.Equal(now, said) {
			t.log.Warn("waiting until kine's table is free", "sessions", who)
			said = now
		}
		if !timers.Sleep(ctx, tablePause) {
			return ctx.Err()
		}
	}
}

func (t *takeover) changeOnce(ctx context.Context, s *inspection, todo []string, wait time.Duration) error {
	tx, err := t.conn.BeginTx(ctx, pgx.TxOptions{IsoLevel: pgx.ReadCommitted, AccessMode: pgx.ReadWrite})
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback(ctx) }() // no effect after a commit
	prepare := []string{fmt.Sprintf("SET LOCAL lock_timeout = %d", wait.Milliseconds())}
	if s.Table != nil {
		prepare = append(prepare, fmt.Sprintf("LOCK TABLE %s IN ACCESS EXCLUSIVE MODE", s.Qualified("kine")))
	}
	if _, err := tx.Exec(ctx, strings.Join(append(prepare, todo...), ";\n")); err != nil {
		return fmt.Errorf("change kine's table: %w", err)
	}
	if err := t.fill(ctx, tx, s); err != nil {
		return fmt.Errorf("fill kine's table: %w", err)
	}
	if err := tx.Commit(ctx); err != nil {
		return fmt.Errorf("change kine's table: %w", err)
	}
	level := slog.LevelInfo
	if s.Table == nil { // the details only matter for a table that has data
		level = slog.LevelDebug
		t.log.Info("created kine's table")
	}
	for _, statement := range todo {
		t.log.Log(ctx, level, "changed kine's table", "sql", firstLine(statement))
	}
	return nil
}

func firstLine(statement string) string {
	line, _, _ := strings.Cut(statement, "\n")
	return line
}
