package kinetable

import (
	"testing"

	"github.com/jackc/pgx/v5"

	"kineshim/kineshim/kinetable/schema"
	"kineshim/testkit/pgtest"
	"kineshim/testkit/testenv"
)

// replicateRows writes some rows, waits until the standby has replayed them, and returns all rows.
func replicateRows(t *testing.T, s *Store, standby *pgtest.Server, database string) []LoadedRow {
	t.Helper()
	someRows(t, s)
	rows, _ := load(t, s)
	caughtUp(t, openReader(t, standby, database), rows[len(rows)-1].ID)
	return rows
}

// rehearse promotes the standby as soon as the rehearsal has read the catalog there. It reports
// whether the session keeps a catalog for the takeover.
func rehearse(t *testing.T, s *Session, super *pgx.Conn) bool {
	t.Helper()
	const notice = "SELECT set_config('application_name', 'kineshim_has_read', false);"
	defer func(plain string) { s.catalogSQL = plain }(s.catalogSQL)
	s.catalogSQL = notice + s.catalogSQL
	rehearsed := make(chan error, 1)
	go func() { rehearsed <- s.Rehearse(soon(t)) }()
	testenv.Until(t, "the catalog is read", func() bool {
		return one[bool](t, super, `SELECT EXISTS (SELECT FROM pg_stat_activity
			WHERE application_name = 'kineshim_has_read' AND query LIKE '%pg_is_in_recovery%')`)
	})
	if !one[bool](t, super, "SELECT pg_promote()") {
		t.Fatal("the standby wasn't promoted")
	}
	if err := <-rehearsed; err != nil {
		t.Fatal(err)
	}
	return s.rehearsed != nil
}

func TestRehearse_OnStandby(t *testing.T) {
	pair, database := startPair(t)
	s := openStore(t, pair.Primary, database)
	replicateRows(t, s, pair.Standby, database)
	super := pair.Standby.Admin(t, "postgres")
	r, err := Prepare(soon(t), pair.Standby.DSN(database))
	if err != nil {
		t.Fatal(err)
	}
	const engines = "FROM pg_stat_activity WHERE application_name IN ('kineshim_engine', 'kineshim_has_read')"
	const pids = "SELECT array_agg(pid ORDER BY pid) " + engines
	prepared := one[[]int](t, super, pids)
	// Replay would have to wait for a snapshot or a lock, and then terminate the session.
	equal(t, "sessions that hold nothing", one[int](t, super, "SELECT count(*) "+engines+
		" AND backend_xmin IS NULL AND pid NOT IN (SELECT pid FROM pg_locks WHERE pid IS NOT NULL)"), 2)
	rows := replicateRows(t, s, pair.Standby, database)
	equal(t, "the catalog is kept", rehearse(t, r, super), true)
	backend := int(r.conn.PgConn().PID())
	promoted, err := Open(soon(t), Config{DSN: pair.Standby.DSN(database), Continues: true, Session: r})
	if err != nil {
		t.Fatal(err)
	}
	defer promoted.Close()
	equal(t, "the writing session's process", int(promoted.pipeline.pid), backend)
	found, _ := load(t, promoted)
	equal(t, "rows", found, rows)
	equal(t, "the sessions after a load", one[[]int](t, super, pids), prepared)
	someRows(t, promoted)
}

const createKineIndex = "CREATE UNIQUE INDEX " + schema.KineUniqueIndex + " ON kine (name, prev_revision)"

// takeOverAndDropKineIndex opens the table in the session, and expects that kine's index is gone.
func takeOverAndDropKineIndex(t *testing.T, session *Session, admin *pgx.Conn) {
	t.Helper()
	const exists = "SELECT to_regclass('" + schema.KineUniqueIndex + "') IS NOT NULL"
	equal(t, "kine's index before the takeover", one[bool](t, admin, exists), true)
	s, err := Open(soon(t), Config{Continues: true, Session: session})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	equal(t, "kine's index after the takeover", one[bool](t, admin, exists), false)
}

func TestRehearse_SeesLaterReplay(t *testing.T) {
	pair, database := startPair(t)
	s := openStore(t, pair.Primary, database)
	replicateRows(t, s, pair.Standby, database)
	session, err := Prepare(soon(t), pair.Standby.DSN(database))
	if err != nil {
		t.Fatal(err)
	}
	super, primary := pair.Standby.Admin(t, database), pair.Primary.Admin(t, database)
	run(t, super, "SELECT pg_wal_replay_pause()")
	testenv.Until(t, "replay pauses", func() bool {
		return one[string](t, super, "SELECT pg_get_wal_replay_pause_state()") == "paused"
	})
	run(t, primary, createKineIndex)
	written := one[string](t, primary, "SELECT pg_current_wal_flush_lsn()::text")
	testenv.Until(t, "the standby has the index in its WAL", func() bool {
		return one[bool](t, super, "SELECT pg_last_wal_receive_lsn() >= $1::text::pg_lsn", written)
	})
	equal(t, "the catalog is kept", rehearse(t, session, super), false)
	takeOverAndDropKineIndex(t, session, super)
}

func TestTakeOver_DetectsKineStartedAfterRehearsal(t *testing.T) {
	server, database := testDatabase(t)
	if err := openStore(t, server, database).Close(); err != nil {
		t.Fatal(err)
	}
	session, err := Prepare(soon(t), server.DSN(database))
	if err != nil {
		t.Fatal(err)
	}
	if err := session.Rehearse(soon(t)); err != nil || session.rehearsed == nil {
		t.Fatalf("the catalog isn't kept: %v", err)
	}
	admin := server.Admin(t, database)
	run(t, admin, createKineIndex)
	takeOverAndDropKineIndex(t, session, admin)
}

func TestTakeOver_ReplacesLostSession(t *testing.T) {
	server, database := testDatabase(t)
	r, err := Prepare(soon(t), server.DSN(database))
	if err != nil {
		t.Fatal(err)
	}
	if !one[bool](t, server.Admin(t, "postgres"), "SELECT pg_terminate_backend($1, 10000)", r.conn.PgConn().PID()) {
		t.Fatal("the session wasn't terminated")
	}
	if r.Alive() {
		t.Error("the session counts as alive")
	}
	s, err := Open(soon(t), Config{DSN: server.DSN(database), Session: r})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	someRows(t, s)
}
