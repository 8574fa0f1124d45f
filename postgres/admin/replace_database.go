package admin

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/timers"
	"kineshim/postgres"
	"kineshim/postgres/pgconf"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/statedir"
)

const (
	staging = `"` + postgres.Staging + `"`
	// stagingLock waits so many milliseconds for the advisory lock of the session that uses postgres.Staging.
	// Waiting sessions get it in turn.
	stagingLock = `BEGIN; SET LOCAL statement_timeout = 0; SET LOCAL lock_timeout = %d;
		SELECT pg_advisory_lock(hashtext('` + postgres.Staging + `')); COMMIT`
	// cleanupTimeout limits dropping the staging database, which needs a checkpoint.
	cleanupTimeout = time.Minute
	// disconnectPoll is the interval at which sessions that block the exchange are disconnected.
	// PostgreSQL waits 5 s for them.
	disconnectPoll = 50 * time.Millisecond
	// These limit the wait for the staging database. Both servers may verify their backups at the same
	// time, and such a trial must not make a restore fail.
	trialWait, loadWait = time.Minute, 30 * time.Minute
)

var errStagingInUse = errors.New("another database is being restored or verified: wait until that has finished")

// ReplaceDatabase replaces the content of an application's database, on a primary.
//
// fill gets a connection string for a new database with a.Locale and a.Extensions.
// Its sessions log in as a temporary role that
// has the application's privileges and no others, so they may run untrusted SQL. They must run SET
// ROLE to the application's user before they create anything. If fill succeeds, one transaction
// exchanges the two databases, and disconnect must close the connections to the given processes. Until then,
// the application uses the old content. settings, from DatabaseSettings, are restored with it, and may
// be nil. Those that they don't name stay as they are.
//
// It returns nil once the exchange has been acknowledged like any other commit. After an error, the
// old content is still there, unless the error says that the outcome is unknown. The next call
// removes what a crash leaves behind.
func (ad *Admin) ReplaceDatabase(
	ctx context.Context, a postgres.Application, settings []byte, disconnect func(pids []int),
	fill func(conninfo string) error,
) error {
	return ad.load(ctx, a, fill, func(conn, control *pgconn.PgConn) error {
		return ad.exchange(ctx, conn, control, a, settings, disconnect)
	})
}

// TryDatabase is ReplaceDatabase without the exchange: what fill creates is discarded.
func (ad *Admin) TryDatabase(ctx context.Context, a postgres.Application, fill func(conninfo string) error) error {
	return ad.withStaging(ctx, a, trialWait, fill, func(_, _ *pgconn.PgConn) error { return nil })
}

// load is withStaging for content that is kept. It waits for trials, but not for another load, whose result
// it might replace at once.
func (ad *Admin) load(ctx context.Context, a postgres.Application, fill func(conninfo string) error,
	use func(conn, control *pgconn.PgConn) error) error {
	if !ad.loading.TryLock() {
		return errStagingInUse
	}
	defer ad.loading.Unlock()
	return ad.withStaging(ctx, a, loadWait, fill, use)
}

func (ad *Admin) withStaging(ctx context.Context, a postgres.Application, wait time.Duration,
	fill func(conninfo string) error, use func(conn, control *pgconn.PgConn) error) error {
	if err := postgres.ValidateApplications([]postgres.Application{a}); err != nil {
		return err
	}
	// Canceling a query closes its session, so the lock and the cleanup have their own.
	control, err := ad.connectUnlogged(ctx)
	if err != nil {
		return err
	}
	defer pgsession.CloseSession(control)
	switch err := pgsession.Execute(ctx, control, fmt.Sprintf(stagingLock, wait.Milliseconds())); {
	case pgsession.SQLState(err) == pgsession.LockNotAvailable:
		return errStagingInUse
	case err != nil:
		return err
	}
	err = ad.fillStaging(ctx, a, fill, func(conn *pgconn.PgConn) error { return use(conn, control) })

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	// Closing a session doesn't wait until its locks are released.
	if err := errors.Join(ad.dropStaging(ctx, control),
		pgsession.Execute(ctx, control, `SELECT pg_advisory_unlock_all()`)); err != nil {
		ad.log.Warn("can't drop the staging database: it uses disk space until the next restore",
			"database", postgres.Staging, "error", err)
	}
	return err
}

func (ad *Admin) fillStaging(
	ctx context.Context, a postgres.Application, fill func(conninfo string) error, use func(*pgconn.PgConn) error,
) error {
	conn, err := ad.connectUnlogged(ctx)
	if err != nil {
		return err
	}
	defer pgsession.CloseSession(conn)
	conninfo, err := ad.createStaging(ctx, conn, a)
	if err != nil {
		return fmt.Errorf("create the staging database: %w", err)
	}
	if err := fill(conninfo); err != nil {
		return err
	}
	return use(conn)
}

func (ad *Admin) exchange(
	ctx context.Context, conn, control *pgconn.PgConn, a postgres.Application, settings []byte, disconnect func([]int),
) error {
	// The copy of a major upgrade would continue to follow the old database.
	switch copied, err := queryExists(ctx, conn,
		`SELECT to_json(EXISTS (SELECT FROM pg_replication_slots WHERE database = '%s'))`, a.Database); {
	case err != nil:
		return err
	case copied:
		return errors.New("the database has a logical replication slot: finish or cancel the PostgreSQL upgrade first")
	}
	if err := prepareExchange(ctx, conn, control, a.Database, disconnect); err != nil {
		return fmt.Errorf("exchange the databases: %w", err)
	}
	if err := restoreSettings(ctx, conn, a, settings); err != nil {
		return err
	}
	if err := commitReplicated(ctx, conn); err != nil {
		return fmt.Errorf("the outcome is unknown, and the database has either its old or its new content: "+
			"restore it again: %w", err)
	}
	ad.log.Info("replaced the content of an application database", "database", a.Database)
	return nil
}

func restoreSettings(ctx context.Context, conn *pgconn.PgConn, a postgres.Application, settings []byte) error {
	if len(settings) == 0 {
		return nil
	}
	args := [][]byte{[]byte(a.Database), []byte(a.User), settings}
	if err := conn.ExecParams(ctx, mergeSettings, args, nil, nil, nil).Read().Err; err != nil {
		return fmt.Errorf("restore the settings: %w", err)
	}
	return nil
}

// commitReplicated commits a transaction. After an error, the outcome is unknown.
func commitReplicated(ctx context.Context, conn *pgconn.PgConn) error {
	pgsession.ClearWarning(conn)
	err := pgsession.Execute(ctx, conn, `COMMIT`)
	if w := pgsession.Warning(conn); err == nil && w != "" { // the wait for the standby was canceled
		return errors.New(w)
	}
	return err
}

func (ad *Admin) stagingPassfile() string { return ad.dir.Path("staging.pgpass") }

// createStaging creates the role and the database, and returns their connection string. A superuser
// session with another role wouldn't do, because SQL can reset that. The application's own login
// isn't available if the configuration only has the password's verifier.
func (ad *Admin) createStaging(ctx context.Context, conn *pgconn.PgConn, a postgres.Application) (string, error) {
	if err := ad.dropStaging(ctx, conn); err != nil {
		return "", err
	}
	password := rand.Text()
	verifier, err := postgres.SCRAMVerifier(password)
	if err != nil {
		return "", err
	}
	createRole := fmt.Sprintf(`CREATE ROLE %s LOGIN PASSWORD '%s' IN ROLE "%s"`, staging, verifier, a.User)
	if err := pgsession.Execute(ctx, conn, createRole); err != nil {
		return "", err
	}
	if err := ad.createDatabase(ctx, conn, postgres.Staging, a); err != nil {
		return "", err
	}
	if err := ad.restrictDatabase(ctx, conn, postgres.Staging, a.User); err != nil {
		return "", err
	}
	if err := ad.ensureExtensions(ctx, postgres.Staging, a); err != nil {
		return "", err
	}
	err = ad.dir.WriteFile(ad.stagingPassfile(), fmt.Appendf(nil, "*:*:*:%s:%s\n", postgres.Staging, password))
	return fmt.Sprintf("host=%s port=%d user=%s dbname=%[3]s passfile=%s", pgconf.ConninfoQuote(ad.cfg.SocketDir),
		ad.cfg.Port, postgres.Staging, pgconf.ConninfoQuote(ad.stagingPassfile())), err
}

// dropStaging may use force, because no client ever sees that database's commits.
func (ad *Admin) dropStaging(ctx context.Context, conn *pgconn.PgConn) error {
	return errors.Join(
		statedir.RemoveDurably(ad.stagingPassfile()),
		pgsession.Execute(ctx, conn, `DROP DATABASE IF EXISTS `+staging+` WITH (FORCE)`),
		pgsession.Execute(ctx, conn, `DROP ROLE IF EXISTS `+staging))
}

// exchangeNames takes the application's database. Its old content gets the staging database's name,
// so the cleanup is the same whether or not the transaction commits. DROP ROLE fails if the new
// content has an object that the temporary role owns.
const exchangeNames = `BEGIN;
	DROP ROLE ` + staging + `;
	DELETE FROM pg_db_role_setting
		WHERE setdatabase = (SELECT oid FROM pg_database WHERE datname = '` + postgres.Staging + `');
	UPDATE pg_db_role_setting SET setdatabase = (SELECT oid FROM pg_database WHERE datname = '` + postgres.Staging + `')
		WHERE setdatabase = (SELECT oid FROM pg_database WHERE datname = '%[1]s');
	ALTER DATABASE ` + staging + ` RENAME TO "` + postgres.Exchanged + `";
	ALTER DATABASE "%[1]s" RENAME TO ` + staging + `;
	ALTER DATABASE "` + postgres.Exchanged + `" RENAME TO "%[1]s"`

// findBlockers takes the application's database and the process that renames it. It finds nothing until
// that process has locked the database, which keeps new sessions out. It terminates kineshim's own readers,
// such as a dump. An application's session must only be disconnected: it may begin to commit at any time,
// and a signal would make that commit visible before it is replicated.
const findBlockers = `WITH blockers AS MATERIALIZED (
		SELECT pid, rolsuper AND backend_xid IS NULL AS ours FROM pg_stat_activity a JOIN pg_roles r ON r.oid = usesysid
		WHERE datname = '%s' AND EXISTS (SELECT FROM pg_locks l
			WHERE l.pid = %d AND classid = 'pg_database'::regclass AND objid = a.datid AND mode = 'AccessExclusiveLock'))
	SELECT to_json(ARRAY(SELECT pid FROM blockers WHERE CASE WHEN ours THEN NOT pg_terminate_backend(pid) ELSE true END))`

// prepareExchange runs exchangeNames in conn, while control finds the sessions that block it.
func prepareExchange(ctx context.Context, conn, control *pgconn.PgConn, database string, disconnect func([]int)) error {
	find := fmt.Sprintf(findBlockers, database, conn.PID())
	renaming, renamed := context.WithCancel(ctx)
	disconnected := make(chan error, 1)
	go func() {
		var err error
		for err == nil && timers.Sleep(renaming, disconnectPoll) {
			var pids []int
			if _, err = pgsession.QueryJSON(ctx, control, find, &pids); len(pids) > 0 {
				disconnect(pids)
			}
		}
		disconnected <- err
	}()
	err := pgsession.Execute(ctx, conn, fmt.Sprintf(exchangeNames, database))
	renamed()
	return errors.Join(err, <-disconnected)
}
