package pgupgrade

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"kineshim/postgres"
	"kineshim/postgres/pgsession"

	"github.com/jackc/pgx/v5/pgconn"
)

const (
	// lockWait limits how long writers queue behind this package's lock while another session
	// delays it.
	lockWait = 300 * time.Millisecond
	// lockHoldLimit limits how long writers wait until the copy has everything that was written
	// before.
	lockHoldLimit = time.Second
	// pauseAttempts and pauseInterval limit the attempts to pause writes, which a vacuum or a long
	// transaction may prevent.
	pauseAttempts = 120
	pauseInterval = time.Second
)

// Compared is the result of a successful Compare.
type Compared struct {
	Tables int
	Rows   int64
	// Paused is the longest time that the writers of one database had to wait.
	Paused time.Duration
}

// ErrDiffers: the copy differs from the original. Whatever the reason, it must not take over.
var ErrDiffers = errors.New("the new database differs from the primary's")

// Compare counts and hashes all rows on both sides, as of one moment for each database. Writers
// wait tens of milliseconds for that moment, but not for the reading, which takes as long as
// reading every row once. Materialized views are refreshed instead of compared.
func (u *Successor) Compare(ctx context.Context) (Compared, error) {
	var c Compared
	p, err := u.read()
	if err != nil {
		return c, err
	}
	for name, f := range p.Databases {
		if f.Slot == "" {
			continue
		}
		if err := u.compareDatabase(ctx, name, f.Slot, &c); err != nil {
			return c, fmt.Errorf("compare database %s: %w", name, err)
		}
	}
	return c, nil
}

// sum is a checksum of a table's contents that doesn't depend on the order of its rows.
type sum struct {
	Rows int64
	Sum  string
}

func (u *Successor) compareDatabase(ctx context.Context, database, slot string, c *Compared) error {
	var found struct {
		Owner  string
		Tables []string
	}
	err := in(ctx, u.onSource, database,
		func(conn *pgconn.PgConn) error { return query(ctx, conn, databaseQuery, &found) })
	if err != nil || len(found.Tables) == 0 {
		return err
	}
	v, err := u.still(ctx, database, slot, found.Tables)
	if err != nil {
		return err
	}
	defer v.close()
	c.Paused = max(c.Paused, v.paused)
	sums, err := sumBoth(ctx, cmp.Or(found.Owner, postgres.Superuser), found.Tables, v.there, v.here)
	if err != nil {
		return err
	}
	var differ []string
	for i, s := range sums[0] {
		if s != sums[1][i] {
			differ = append(differ,
				fmt.Sprintf("%s has %d rows there and %d here", found.Tables[i], s.Rows, sums[1][i].Rows))
		}
		c.Tables++
		c.Rows += s.Rows
	}
	if len(differ) > 0 {
		return fmt.Errorf("%w, in number or contents: %s", ErrDiffers, strings.Join(differ, "; "))
	}
	return refresh(ctx, u.here, database)
}

// views are sessions on the primary and on the copy, in transactions that see the same data.
type views struct {
	there, here *pgconn.PgConn
	// paused is how long writers had to wait for that.
	paused time.Duration
}

func (v views) close() {
	for _, conn := range []*pgconn.PgConn{v.there, v.here} {
		if conn != nil {
			pgsession.CloseSession(conn)
		}
	}
}

// still opens views while writes are paused.
func (u *Successor) still(ctx context.Context, database, slot string, tables []string) (views, error) {
	var err error
	for range pauseAttempts {
		var v views
		if err = u.tryStill(ctx, database, slot, tables, &v); err == nil {
			return v, nil
		}
		v.close()
		if errors.Is(err, ErrLost) {
			return views{}, err
		}
		select {
		case <-time.After(pauseInterval):
		case <-ctx.Done():
			return views{}, err
		}
	}
	return views{}, fmt.Errorf("could not pause writes: %w", err)
}

func (u *Successor) tryStill(ctx context.Context, database, slot string, tables []string, v *views) (err error) {
	if v.there, err = session(ctx, u.onSource, database); err != nil {
		return err
	}
	if v.here, err = session(ctx, u.here, database); err != nil {
		return err
	}
	asks, err := session(ctx, u.onSource, database)
	if err != nil {
		return err
	}
	defer pgsession.CloseSession(asks)
	lock, err := session(ctx, u.onSource, database)
	if err != nil {
		return err
	}
	defer pgsession.CloseSession(lock)
	// A session that delays this lock would keep all writers waiting behind it.
	var busy []string
	if err := query(ctx, asks, busyQuery, &busy); err != nil {
		return err
	}
	if len(busy) > 0 {
		return fmt.Errorf("in use by %s", strings.Join(busy, ", "))
	}
	ctx, cancel := context.WithTimeout(ctx, lockWait+lockHoldLimit)
	defer cancel()
	began := time.Now()
	// The primary enforces both limits, in case this node freezes. If it has released the lock, the
	// ROLLBACK below fails.
	err = pgsession.Execute(ctx, lock, fmt.Sprintf(
		`BEGIN; SET LOCAL statement_timeout = %d; SET LOCAL idle_in_transaction_session_timeout = %d`,
		lockWait.Milliseconds(), lockHoldLimit.Milliseconds()))
	if err == nil {
		err = pgsession.Execute(ctx, lock, `LOCK TABLE ONLY `+strings.Join(tables, ", ONLY ")+` IN SHARE MODE`)
	}
	if err != nil {
		return err
	}
	const look = `BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1`
	if err := pgsession.Execute(ctx, v.there, look); err != nil {
		return err
	}
	at, err := position(ctx, asks)
	if err == nil {
		err = await(ctx, asks, at, []string{slot})
	}
	if err == nil {
		err = pgsession.Execute(ctx, v.here, look)
	}
	if err == nil {
		err = pgsession.Execute(ctx, lock, `ROLLBACK`)
	}
	v.paused = time.Since(began)
	return err
}

// busyQuery returns the sessions that hold one of the database's tables for a long time with a lock
// that conflicts with SHARE: a vacuum, an index build, or an open transaction that has written.
const busyQuery = `SELECT coalesce(json_agg(DISTINCT format('pid %s (%s, %s)', a.pid, a.backend_type,
	l.relation::regclass)), '[]')
	FROM pg_locks l JOIN pg_class c ON c.oid = l.relation JOIN pg_stat_activity a USING (pid)
	WHERE l.locktype = 'relation' AND l.granted AND l.database = (SELECT oid FROM pg_database
		WHERE datname = current_database())
		AND c.relkind = 'r' AND c.relpersistence = 'p' AND c.oid >= 16384 AND l.mode NOT IN ('AccessShareLock',
			'RowShareLock', 'ShareLock')
		AND (l.mode <> 'RowExclusiveLock' OR a.xact_start < clock_timestamp() - interval '100 ms')`

// sumBoth reads both sides at the same time. The sums are in the order of the tables.
func sumBoth(ctx context.Context, owner string, tables []string, conns ...*pgconn.PgConn) ([][]sum, error) {
	var each []string
	for _, table := range tables {
		each = append(each, `(SELECT json_build_object('rows', count(*),
			'sum', coalesce(sum(hashtextextended(ROW(t.*)::text COLLATE "C", 0)), 0)::text) FROM ONLY `+table+` t)`)
	}
	all := `SELECT to_json(ARRAY[` + strings.Join(each, ", ") + `])`

	sums, errs := make([][]sum, len(conns)), make([]error, len(conns))
	var both sync.WaitGroup
	for i, conn := range conns {
		both.Go(func() { errs[i] = queryAs(ctx, conn, owner, all, &sums[i]) })
	}
	both.Wait()
	return sums, errors.Join(errs...)
}

// refresh refreshes the materialized views, in the order in which they were created, so each comes
// after those that it reads. PostgreSQL runs their queries as their owners.
func refresh(ctx context.Context, connect Connect, database string) error {
	return in(ctx, connect, database, func(conn *pgconn.PgConn) error {
		var views []string
		err := query(ctx, conn,
			`SELECT coalesce(json_agg(format('REFRESH MATERIALIZED VIEW %I.%I', n.nspname, relname) ORDER BY c.oid), '[]')
			FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE relkind = 'm' AND relispopulated`,
			&views)
		for _, v := range slices.All(views) {
			err = errors.Join(err, pgsession.Execute(ctx, conn, v))
		}
		return err
	})
}
