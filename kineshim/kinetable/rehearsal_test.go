package kinetable

import (
	"testing"
)

func TestATakeoverIsRehearsedOnAStandby(t *testing.T) {
	pair, database := startPair(t)
	s := openStore(t, pair.Primary, database)
	someRows(t, s)
	rows, _ := load(t, s)
	caughtUp(t, openReader(t, pair.Standby, database), rows[len(rows)-1].ID)
	super := pair.Standby.Admin(t, "postgres")
	r, err := Prepare(soon(t), pair.Standby.DSN(database))
	if err != nil {
		t.Fatal(err)
	}
	const engines = "FROM pg_stat_activity WHERE application_name = 'kineshim_engine'"
	const pids = "SELECT array_agg(pid ORDER BY pid) " + engines
	prepared := one[[]int](t, super, pids)
	// Replay would have to wait for a snapshot or a lock, and then end the session.
	equal(t, "sessions that hold nothing", one[int](t, super, "SELECT count(*) "+engines+
		" AND backend_xmin IS NULL AND pid NOT IN (SELECT pid FROM pg_locks WHERE pid IS NOT NULL)"), 2)
	someRows(t, s)
	rows, _ = load(t, s)
	caughtUp(t, openReader(t, pair.Standby, database), rows[len(rows)-1].ID)
	rehearsed := make(chan error, 1)
	go func() { rehearsed <- r.Rehearse(soon(t)) }()
	if !one[bool](t, super, "SELECT pg_promote()") {
		t.Fatal("the standby wasn't promoted")
	}
	if err := <-rehearsed; err != nil {
		t.Fatal(err)
	}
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

func TestASessionThatWasLostBeforeTheTakeoverIsReplaced(t *testing.T) {
	server, database := testDatabase(t)
	r, err := Prepare(soon(t), server.DSN(database))
	if err != nil {
		t.Fatal(err)
	}
	if !one[bool](t, server.Admin(t, "postgres"), "SELECT pg_terminate_backend($1, 10000)", r.conn.PgConn().PID()) {
		t.Fatal("the session wasn't ended")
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
