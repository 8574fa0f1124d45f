package kinetable

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"kineshim/kineshim/kinetable/activity"
	"kineshim/testkit/pgtest"
	"kineshim/testkit/testenv"
)

func tryStore(t *testing.T, pg *pgtest.Server, database string, continues bool) error {
	t.Helper()
	s, err := Open(t.Context(), Config{DSN: pg.DSN(database), Continues: continues})
	if err == nil {
		err = s.Close()
	}
	return err
}

// awaitNoKine waits until no session shows one of kine's statements. It can't wait for all of
// kine's sessions: some stay open after stop.
func awaitNoKine(t *testing.T, admin *pgx.Conn) {
	t.Helper()
	testenv.Until(t, "kine's sessions have ended", func() bool {
		_, found, err := activity.RunningKine(soon(t), admin)
		return err == nil && found == nil
	})
}

func TestOpen_RefusesRunningKine(t *testing.T) {
	pg, database := testDatabase(t)
	admin := pg.Admin(t, database)
	kine := startKine(t, pg, database)
	refusal := func(when string) {
		t.Helper()
		before, had := dump(t, admin), indexes(t, admin)
		// kine opens connections as it needs them. The error must name those that were open both
		// before and after the attempt.
		const ofKine = `SELECT array_agg(pid) FROM pg_stat_activity
			WHERE application_name = 'kine' AND datname = current_database()`
		earlier := one[[]int64](t, admin, ofKine)
		err := tryStore(t, pg, database, false)
		pids := one[[]int64](t, admin, ofKine+" AND pid = ANY($1)", earlier)
		if !errors.Is(err, ErrKineRuns) || len(pids) == 0 {
			t.Fatalf("%s, with kine's connections %v: %v", when, pids, err)
		}
		for _, pid := range pids {
			if !strings.Contains(err.Error(), fmt.Sprintf("pid %d ", pid)) {
				t.Errorf("%s: pid %d is not in %v", when, pid, err)
			}
		}
		equal(t, "rows", dump(t, admin), before)
		equal(t, "indexes", indexes(t, admin), had)
	}
	refusal("at first")
	mod := kine.create(t, "/k", "still")
	kine.stop()
	awaitNoKine(t, admin)
	if err := tryStore(t, pg, database, false); err != nil {
		t.Fatalf("without kine: %v", err)
	}
	kine = startKine(t, pg, database)
	kine.update(t, "/k", "again", mod)
	refusal("when kine has had the table again")
	if err := tryStore(t, pg, database, true); err != nil {
		t.Errorf("in a failover: %v", err)
	}
}

// While it writes, a kine with few connections shows only its COMMIT statements for most of the
// time.
func TestOpen_RefusesBusyKine(t *testing.T) {
	pg, database := testDatabase(t)
	kine := startKine(t, pg, database)
	kine.create(t, "/k", "v")
	kine.stop()
	awaitNoKine(t, pg.Admin(t, database))
	busy := plainSession(t, pg, database)
	run(t, busy, "COMMIT")
	polled := make(chan error, 1)
	go func() {
		time.Sleep(activity.KineWatchTime / 2)
		_, err := busy.Exec(context.Background(),
			"SELECT MAX(prev_revision) AS compact_rev FROM kine WHERE name = 'compact_rev_key'")
		polled <- err
	}()
	if err := tryStore(t, pg, database, false); !errors.Is(err, ErrKineRuns) {
		t.Error(err)
	}
	if err := <-polled; err != nil {
		t.Error(err)
	}
}

// A kine that starts while an engine serves has never used the table. The next engine must not wait
// for it to be stopped.
func TestOpen_RunningKineDoesNotDelayFailover(t *testing.T) {
	pg, database := testDatabase(t)
	admin := pg.Admin(t, database)
	for name, newest := range map[string]Row{
		"created": {Key: "/new", Created: true, Version: 1},
		"deleted": {Key: "/expired", Deleted: true},
	} {
		s := openStore(t, pg, database)
		_, meta := load(t, s)
		newest.ID, newest.Revision = meta.LastID+1, meta.Revision+1
		write(t, s, Batch{Rows: []Row{newest}})
		kine := startKine(t, pg, database)
		killWriter(t, s, admin)
		if err := tryStore(t, pg, database, false); err != nil {
			t.Errorf("the newest row is %s by us: %v", name, err)
		}
		kine.stop()
	}
}

func TestOpen_AllowsOtherSessions(t *testing.T) {
	pg, database := testDatabase(t)
	kine := startKine(t, pg, database)
	kine.create(t, "/k", "v")
	kine.stop()
	awaitNoKine(t, pg.Admin(t, database))
	for _, session := range []*pgx.Conn{plainSession(t, pg, database), pg.Admin(t, database)} {
		run(t, session, "SELECT FROM kine WHERE name = 'compact_rev_key'")
	}
	// The kine of "engine: kine" doesn't have to be stopped.
	config, err := pgx.ParseConfig(pg.DSN(database))
	if err != nil {
		t.Fatal(err)
	}
	config.RuntimeParams["application_name"] = "kineshim_engine"
	own, err := pgx.ConnectConfig(soon(t), config)
	if err != nil {
		t.Fatal(err)
	}
	defer own.Close(context.Background())
	run(t, own, "SELECT MAX(prev_revision) AS compact_rev FROM kine WHERE name = 'compact_rev_key'")
	if err := tryStore(t, pg, database, false); err != nil {
		t.Error(err)
	}
}
