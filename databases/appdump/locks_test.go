package appdump

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/pgsession"
	pb "kineshim/proto"
	"kineshim/testkit/testenv"
)

type dumpFunc func(context.Context, string, io.Writer) error

// stalledDump begins a dump whose destination accepts nothing until finish is called.
func stalledDump(t *testing.T, ctx context.Context, dump dumpFunc) (finish func() error) {
	t.Helper()
	writing, resume, done := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	stall := sync.OnceFunc(func() {
		close(writing)
		<-resume
	})
	go func() {
		done <- dump(ctx, shop.Database, writerFunc(func() error {
			stall()
			return nil
		}))
	}()

	select {
	case <-writing:
	case err := <-done:
		t.Fatalf("the dump has ended without output: %v", err)
	}
	return func() error {
		close(resume)
		return <-done
	}
}

func inBackground(ctx context.Context, conn *pgconn.PgConn, sql string) <-chan error {
	done := make(chan error, 1)
	go func() { done <- pgsession.Execute(ctx, conn, sql) }()
	return done
}

func awaitLockWait(t *testing.T, ctx context.Context, n *Node) {
	t.Helper()
	testenv.Eventually(t, "a session that waits for a lock", func() error {
		if n.Value(ctx, `SELECT count(*) FROM pg_locks WHERE NOT granted`) == "0" {
			return errors.New("none waits")
		}
		return nil
	})
}

func TestDump_Locks(t *testing.T) {
	ctx := Context(t)
	n := primaryWithShop(t, ctx)
	d := databases(n, true)
	// The rows exceed the buffers between PostgreSQL and the destination. t is locked before large.
	application := login(t, ctx, n, shop, `CREATE TABLE large AS SELECT repeat('x', 100000) FROM generate_series(1, 100)`)

	t.Run("yields to migrations", func(t *testing.T) {
		for _, migration := range []string{
			`ALTER TABLE t ADD COLUMN avatar text`, `TRUNCATE t`, `CREATE INDEX CONCURRENTLY ON t (n)`,
		} {
			finish := stalledDump(t, ctx, d.DumpYielding)
			Check(t, migration, pgsession.Execute(ctx, application, migration))
			if err := finish(); !errors.Is(err, pb.ErrDumpYielded) {
				t.Errorf("during %s, DumpYielding() = %v; want ErrDumpYielded", migration, err)
			}
		}
	})

	t.Run("ignores waits among others", func(t *testing.T) {
		finish := stalledDump(t, ctx, d.DumpYielding)
		// The holder poses as the dump.
		holder := login(t, ctx, n, shop, `SELECT pg_advisory_lock(1), set_config('application_name', application_name, false)
			FROM pg_stat_activity WHERE application_name LIKE '`+applicationName+`%'`)
		waiter := inBackground(ctx, application, `INSERT INTO t VALUES (2); SELECT pg_advisory_xact_lock(1)`)
		awaitLockWait(t, ctx, n)
		time.Sleep(400 * time.Millisecond)

		Check(t, "dump", finish())
		Check(t, "unlock", pgsession.Execute(ctx, holder, `SELECT pg_advisory_unlock(1); RESET application_name`))
		Check(t, "waiter", <-waiter)
	})

	t.Run("keeps them on request", func(t *testing.T) {
		finish := stalledDump(t, ctx, d.Dump)
		migrated := inBackground(ctx, application, `TRUNCATE t`)
		awaitLockWait(t, ctx, n)
		time.Sleep(400 * time.Millisecond)

		Check(t, "dump", finish())
		Check(t, "migration", <-migrated)
	})

	// The migration's own check for a deadlock is postponed, so that a busy machine can't decide the outcome.
	n.SQL(ctx, `ALTER ROLE clerk SET deadlock_timeout = '1min'`)
	migration := login(t, ctx, n, shop, `SELECT`)
	for name, c := range map[string]struct {
		dump dumpFunc
		want error
	}{"yielding": {d.DumpYielding, pb.ErrDumpYielded}, "requested": {d.Dump, keepLocks.err}} {
		t.Run(name+" dump loses a deadlock", func(t *testing.T) {
			Check(t, "first lock", pgsession.Execute(ctx, migration, `BEGIN; LOCK large`))
			dumped := make(chan error, 1)
			go func() { dumped <- c.dump(ctx, shop.Database, io.Discard) }()
			awaitLockWait(t, ctx, n)

			Check(t, "second lock", pgsession.Execute(ctx, migration, `LOCK t; COMMIT`))
			err := <-dumped
			detectedByPostgres := err != nil && strings.Contains(err.Error(), "deadlock detected")
			if !errors.Is(err, c.want) && !detectedByPostgres {
				t.Errorf("the dump's error is %v; want %v", err, c.want)
			}
		})
	}
}
