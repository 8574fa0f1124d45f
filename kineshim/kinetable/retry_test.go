package kinetable

import (
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"kineshim/internal/netio/pgwire"
	"kineshim/testkit/testenv"
)

func TestStore_OutlastsFullLockTable(t *testing.T) {
	server, database := ownServer(t, "autovacuum=off") // a worker would return some locks
	s := openStore(t, server, database)
	s.memoryPatience = time.Hour
	load(t, s)
	write(t, s, Batch{Rows: []Row{created(2)}})

	// The pool's only connection is taken, so the read needs a new one.
	hog := server.Admin(t, database)
	read, written := make(chan error, 1), make(chan error, 1)
	var value string
	err := s.Values(t.Context(), []int64{2}, func(int64, []byte) error {
		_, err := hog.Exec(t.Context(), "SELECT count(pg_advisory_lock(n)) FROM generate_series(1, 1000000) n")
		if !pgwire.IsOutOfMemory(err) {
			return fmt.Errorf("the lock table isn't full: %w", err)
		}

		go func() {
			read <- s.Values(t.Context(), []int64{2}, func(_ int64, v []byte) error { value = string(v); return nil })
		}()
		if err := s.Write(Batch{Rows: []Row{created(3), created(4)}}); err != nil {
			return err
		}
		go func() { written <- s.Done() }()

		select {
		case err := <-read:
			return fmt.Errorf("the read returned while the table was full: %w", err)
		case err := <-written:
			return fmt.Errorf("the write returned while the table was full: %w", err)
		case <-time.After(6 * memoryPause):
			return hog.Close(t.Context())
		}
	})
	if err != nil {
		t.Fatal(err)
	}

	if err := <-read; err != nil || value != "value" {
		t.Errorf("Values() = %q, %v", value, err)
	}
	if err := <-written; err != nil {
		t.Fatal(err)
	}
	write(t, s, Batch{Rows: []Row{created(5)}})
	if rows, _ := load(t, reopen(t, s, server, database)); len(rows) != 4 {
		t.Errorf("the table has %d rows; want 4", len(rows))
	}
}

// failLeases makes the first attempts to store a lease fail. The sequence attempts counts all.
func failLeases(t *testing.T, admin *pgx.Conn, sqlState string, attempts int, atCommit bool) {
	t.Helper()
	timing := "IMMEDIATE"
	if atCommit {
		timing = "DEFERRED"
	}
	run(t, admin, fmt.Sprintf(`CREATE SEQUENCE attempts; GRANT ALL ON attempts TO PUBLIC;
		CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
			IF nextval('attempts') <= %d THEN RAISE SQLSTATE '%s'; END IF;
			RETURN NULL;
		END $$;
		CREATE CONSTRAINT TRIGGER fail AFTER INSERT ON kineshim_lease DEFERRABLE INITIALLY %s
			FOR EACH ROW EXECUTE FUNCTION fail()`, attempts, sqlState, timing))
}

func TestWrite_RetriesOnlyWhatCertainlyRolledBack(t *testing.T) {
	const always, oom = 1 << 30, pgwire.OutOfMemory
	for name, c := range map[string]struct {
		sqlState     string
		failures     int
		atCommit     bool
		patience     time.Duration
		wantAttempts int
	}{
		"after its rows":  {sqlState: oom, failures: 2, patience: time.Hour, wantAttempts: 3},
		"in the commit":   {sqlState: oom, failures: 1, patience: time.Hour, wantAttempts: 1, atCommit: true},
		"another error":   {sqlState: "53100", failures: 1, patience: time.Hour, wantAttempts: 1},
		"beyond patience": {sqlState: oom, failures: always, patience: -1, wantAttempts: 1},
	} {
		t.Run(name, func(t *testing.T) {
			server, database := testDatabase(t)
			s := openStore(t, server, database)
			s.memoryPatience = c.patience
			load(t, s)
			admin := server.Admin(t, database)
			failLeases(t, admin, c.sqlState, c.failures, c.atCommit)

			if err := s.Write(Batch{Rows: []Row{created(2)}, Leases: []LeaseRow{{ID: 1}}}); err != nil {
				t.Fatal(err)
			}
			err := s.Done()
			committed := c.wantAttempts > c.failures
			if (err == nil) != committed {
				t.Errorf("Done() = %v; want a commit: %t", err, committed)
			}
			if got := one[int](t, admin, "SELECT last_value FROM attempts"); got != c.wantAttempts {
				t.Errorf("%d attempts; want %d", got, c.wantAttempts)
			}
			if rows, _ := load(t, reopen(t, s, server, database)); (len(rows) == 1) != committed {
				t.Errorf("the table has %d rows", len(rows))
			}
		})
	}
}

// The later batch has overwritten the messages of the one that is being retried.
func TestWrite_LaterBatchEndsRetries(t *testing.T) {
	server, database := testDatabase(t)
	s := openStore(t, server, database)
	s.memoryPatience = time.Hour
	load(t, s)
	admin := server.Admin(t, database)
	failLeases(t, admin, pgwire.OutOfMemory, 1<<30, false)

	if err := s.Write(Batch{Rows: []Row{created(2)}, Leases: []LeaseRow{{ID: 1}}}); err != nil {
		t.Fatal(err)
	}
	testenv.Until(t, "a retry", func() bool { return one[int](t, admin, "SELECT last_value FROM attempts") > 1 })
	if err := s.Write(Batch{Rows: []Row{created(3)}}); err != nil {
		t.Fatal(err)
	}

	if err := s.Done(); !pgwire.IsOutOfMemory(err) {
		t.Errorf("Done() = %v; want the first batch's error", err)
	}
	if rows, _ := load(t, reopen(t, s, server, database)); len(rows) != 0 {
		t.Errorf("the table has %+v", rows)
	}
}
