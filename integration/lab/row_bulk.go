package lab

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"kineshim/integration/harness/cluster"
	"kineshim/integration/lab/testnet"
	"kineshim/postgres/pgsession"
	"kineshim/testkit/wait"
)

var bulkRows = []Row{
	{"93a", "an hour's compacted rows are deleted and vacuumed over a 100 Mbit/s link",
		"stays paired; no write waits for 2 s", "A", deletesOverSlowLink},
	{"93b", "a scrub, a snapshot and autovacuum over a 100 Mbit/s link",
		"stays paired; no write waits for 2 s", "A", maintainsOverSlowLink},
	{"93c", "an application's database is dumped and imported over a 100 Mbit/s link",
		"stays paired; no write waits for 2 s", "A", copiesDatabaseOverSlowLink},
	{"93d", "an application loads rows over a 100 Mbit/s link, after silence and after small queries",
		"stays paired; no write waits for 2 s", "A", loadsRowsOverSlowLink},
	{"93e", "defragmentations over a 100 Mbit/s link, and while B's WAL writes stall for 300 ms at a time",
		"stays paired; no write waits for 2 s", "A", defragmentsBesideSlowStandby},
}

const (
	// linkBytesPerSecond is 100 Mbit/s.
	linkBytesPerSecond = 12_500_000
	// bulkPauseAtMost is how long bulk work may delay a write.
	bulkPauseAtMost = 2 * time.Second
	// bulkBacklogAtMost is the WAL that the standby may lack. Unlike a pause, it doesn't grow if the
	// machine is busy.
	bulkBacklogAtMost = linkBytesPerSecond * 3 / 2
	// bulkWALAtLeast proves that the work has written enough to exceed these limits.
	bulkWALAtLeast = 3 * linkBytesPerSecond
	// walSampleEvery is the time between two measurements of the WAL.
	walSampleEvery = 100 * time.Millisecond
)

func deletesOverSlowLink(t *Trial) {
	revision := t.putRandom(2400, 33_000, 20)
	t.query(t.A, "CHECKPOINT")

	// This lock delays the vacuum until after a checkpoint, so that it logs every page again.
	lock := t.superuser(t.A)
	defer pgsession.CloseSession(lock)
	t.Must(pgsession.Execute(t.ctx, lock, "BEGIN; LOCK kine IN SHARE UPDATE EXCLUSIVE MODE"))

	t.Load.Jumped.Store(true) // its watches may get a compaction error, and restart
	t.overSlowLink("the deletion", func() {
		const compactionsPerHour = 12
		for at := revision - compactionsPerHour + 1; at <= revision; at++ {
			t.call("compact", func(ctx context.Context) error {
				_, err := t.Clients[t.A].Compact(ctx, at)
				return err
			})
		}
		t.untilTrue("the rows are deleted", reclaimWithin, func() bool {
			return t.lastLine(t.A, `"msg":"compacted"`) != ""
		})
	})

	t.overSlowLink("the vacuum", func() {
		t.Must(pgsession.Execute(t.ctx, lock, "ROLLBACK"))
		t.untilPositive("the vacuum has ended", "SELECT pg_stat_get_analyze_count('kine'::regclass)")
	})
}

// maintainsOverSlowLink gives each reader new rows, whose hint bits it has to set.
func maintainsOverSlowLink(t *Trial) {
	const rows, rowBytes = 14_000, 1900
	t.shimctlOnA("verify")() // or the first scrub might read the new rows too early

	t.putRandom(rows, rowBytes, 500)
	t.overSlowLink("the scrub", t.shimctlOnA("verify"))

	t.putRandom(rows, rowBytes, 500)
	t.overSlowLink("the snapshot", t.shimctlOnA("snapshot", "save", filepath.Join(t.Net.Dir(), "keys.snap")))

	t.putRandom(rows, rowBytes, 500)
	t.overSlowLink("autovacuum", func() {
		t.query(t.A, "ALTER TABLE kine SET (autovacuum_vacuum_insert_threshold = 1000)")
		t.untilPositive("autovacuum has ended", "SELECT pg_stat_get_autovacuum_count('kine'::regclass)")
	})
}

func copiesDatabaseOverSlowLink(t *Trial) {
	chat := application{t, Client, "chat"}
	chat.gets("", "CREATE TABLE t (v bytea) WITH (autovacuum_enabled = off)")
	for range 8 {
		chat.gets("", `INSERT INTO t SELECT string_agg(sha512(int4send(n)), '')
			FROM generate_series(1, 100000) n GROUP BY n / 28`)
	}

	dump := filepath.Join(t.Net.Dir(), "chat.dump")
	t.overSlowLink("the dump", t.shimctlOnA("database", "export", "chat", dump))
	t.overSlowLink("the import", t.shimctlOnA("database", "import", "git", dump))
}

// loadsRowsOverSlowLink uses one transaction for each load, because a commit would wait for the standby
// without any pacing.
func loadsRowsOverSlowLink(t *Trial) {
	const (
		// Rows of this size are stored and logged without compression.
		rowBytes = 1900
		batches  = 60
		// batchRows are about 1 MB.
		batchRows = 500
		// lullFor outlasts the pacer's longest interval.
		lullFor = 3 * time.Second
	)
	conn := application{t, Client, "chat"}.session("CREATE TABLE t (v text) WITH (autovacuum_enabled = off)")
	defer pgsession.CloseSession(conn)
	execute := func(sql string) { t.Must(pgsession.Execute(t.ctx, conn, sql)) }

	rows := strings.Repeat(strings.Repeat("x", rowBytes)+"\n", batches*batchRows)
	t.overSlowLink("a COPY after silence", func() {
		t.Run(lullFor)

		_, err := conn.CopyFrom(t.ctx, strings.NewReader(rows), "COPY t FROM STDIN")
		t.Must(err)
	})

	execute("TRUNCATE t")
	t.overSlowLink("INSERTs after small queries", func() {
		for end := time.Now().Add(lullFor); time.Now().Before(end); wait.For(t.ctx, 10*time.Millisecond) {
			execute("SELECT 1")
		}

		execute("BEGIN")
		for range batches {
			execute(fmt.Sprintf("INSERT INTO t SELECT repeat('x', %d) FROM generate_series(1, %d)", rowBytes, batchRows))
		}
		execute("COMMIT")
	})
}

func defragmentsBesideSlowStandby(t *Trial) {
	t.Load.Jumped.Store(true) // its watches may get a compaction error, and restart
	maintenance := etcdserverpb.NewMaintenanceClient(t.Clients[t.A].ActiveConnection())

	for _, slow := range []func() (heal func()){t.slowLink, t.slowStandbyDisk} {
		const keys, rowBytes = 7000, 1500
		revision := t.putRandom(3*keys, rowBytes, keys)
		t.besideSlowStandby("the defragmentation", slow, func() {
			_, err := t.Clients[t.A].Compact(t.ctx, revision)
			t.Must(err)
			_, err = maintenance.Defragment(t.ctx, &etcdserverpb.DefragmentRequest{})
			t.Must(err)
		})
	}
}

// withUnpacedScrubs makes scrubs as fast as those that follow a symptom.
func withUnpacedScrubs(ctx context.Context, dir string, o *cluster.Options) error {
	o.UnpacedScrubs = true
	return Settings("postgres: {settings: {autovacuum_naptime: 10s}}\n")(ctx, dir, o)
}

// shimctlOnA returns a function that runs the command.
func (t *Trial) shimctlOnA(args ...string) func() {
	return func() { t.Must(t.shimctl(t.A, "", args)) }
}

// putRandom writes incompressible values to some keys in turn, and returns the last revision.
func (t *Trial) putRandom(writes, valueBytes, keys int) (revision int64) {
	perTxn := min(keys, 100)
	value := make([]byte, valueBytes)

	for first := 0; first < writes; first += perTxn {
		var puts []clientv3.Op
		for n := range perTxn {
			rand.Read(value)
			puts = append(puts, clientv3.OpPut(objectKey((first+n)%keys), string(value)))
		}

		t.call("put", func(ctx context.Context) error {
			r, err := t.Clients[t.A].Txn(ctx).Then(puts...).Commit()
			if err == nil {
				revision = r.Header.Revision
			}
			return err
		})
	}
	return revision
}

// untilPositive waits until a query on A returns a positive number.
func (t *Trial) untilPositive(what, sql string) {
	t.untilTrue(what, reclaimWithin, func() bool {
		t.Run(time.Second) // each query opens a session
		return t.number(t.A, sql) > 0
	})
}

func (t *Trial) superuser(node string) *pgconn.PgConn {
	dsn, err := t.SuperuserDSN(node)
	t.Must(err)
	conn, err := pgconn.Connect(t.ctx, dsn)
	t.Must(err)
	return conn
}

// slowLink lets A send only linkBytesPerSecond.
func (t *Trial) slowLink() (heal func()) {
	_, err := t.Net.Run(t.A, "", "tc", "qdisc", "add", "dev", testnet.Interface, "root",
		"tbf", "rate", fmt.Sprint(8*linkBytesPerSecond, "bit"), "burst", "256kb", "latency", "10ms")
	t.Must(err)

	return func() {
		_, err := t.Net.Run(t.A, "", "tc", "qdisc", "del", "dev", testnet.Interface, "root")
		t.Must(err)
	}
}

// slowStandbyDisk keeps stopping the process that writes B's WAL, as slow flushes would.
func (t *Trial) slowStandbyDisk() (heal func()) {
	const stalled, running = 300 * time.Millisecond, 30 * time.Millisecond
	pid, err := t.Find(t.B, "walreceiver")
	t.Must(err)

	ctx, stop := context.WithCancel(t.ctx)
	var stalls sync.WaitGroup
	stalls.Go(func() {
		for err == nil && wait.For(ctx, running) {
			err = syscall.Kill(pid, syscall.SIGSTOP)
			wait.For(ctx, stalled)
			err = errors.Join(err, syscall.Kill(pid, syscall.SIGCONT))
		}
	})
	return func() {
		stop()
		stalls.Wait()
		t.Must(err)
	}
}

func (t *Trial) overSlowLink(what string, work func()) { t.besideSlowStandby(what, t.slowLink, work) }

// besideSlowStandby runs work after a checkpoint. It must delay no write for long, and A must stay paired.
func (t *Trial) besideSlowStandby(what string, slow func() (heal func()), work func()) {
	t.query(t.A, "CHECKPOINT")
	t.armedWith(t.A)
	const soloDecision = `"command":"solo"`
	wentSolo := t.lastLine(t.A, soloDecision)

	heal := slow()
	began := time.Now()
	wal := t.measureWAL(func() {
		work()
		t.Writes(t.A) // which queue behind the rest of its WAL
	})
	t.Logf("%s: %.0f MB of WAL in %v, at most %.1f MB/s; the standby lacked up to %.1f MB",
		what, wal.bytes/1e6, time.Since(began).Round(time.Second), wal.peakPerSecond/1e6, wal.peakBacklog/1e6)

	t.PauseAtMost(began, bulkPauseAtMost)
	if wal.bytes < bulkWALAtLeast {
		t.Failf("%s wrote too little WAL to test anything", what)
	}
	if wal.peakBacklog > bulkBacklogAtMost {
		t.Failf("%s wrote WAL faster than the standby could store it", what)
	}
	if line := t.lastLine(t.A, soloDecision); line != wentSolo {
		t.Failf("%s made %s go solo: %s", what, t.A, line)
	}
	heal()
}

// walUsage is in bytes. peakBacklog is the most that the standby has lacked.
type walUsage struct{ bytes, peakPerSecond, peakBacklog float64 }

// measureWAL samples A's PostgreSQL while work runs.
func (t *Trial) measureWAL(work func()) (usage walUsage) {
	conn := t.superuser(t.A)
	defer pgsession.CloseSession(conn)

	ctx, stop := context.WithCancel(t.ctx)
	var sampler sync.WaitGroup
	var err error
	sampler.Go(func() { usage, err = sampleWAL(ctx, conn) })
	defer sampler.Wait() // work may abort the trial
	defer stop()

	work()
	stop()
	sampler.Wait()
	t.Must(err)
	return usage
}

// sampleWAL returns when ctx is canceled.
func sampleWAL(ctx context.Context, conn *pgconn.PgConn) (usage walUsage, _ error) {
	const sql = `SELECT json_build_object('Written', pg_current_wal_insert_lsn() - '0/0',
		'Stored', min(restart_lsn) - '0/0') FROM pg_replication_slots`
	var first, windowStart float64
	var windowBegan time.Time

	for {
		var now struct{ Written, Stored float64 }
		_, err := pgsession.QueryJSON(ctx, conn, sql, &now)
		if ctx.Err() != nil {
			return usage, nil
		}
		if err != nil {
			return usage, fmt.Errorf("measure the WAL: %w", err)
		}

		if windowBegan.IsZero() {
			first, windowStart, windowBegan = now.Written, now.Written, time.Now()
		}
		if window := time.Since(windowBegan); window >= time.Second {
			usage.peakPerSecond = max(usage.peakPerSecond, (now.Written-windowStart)/window.Seconds())
			windowStart, windowBegan = now.Written, time.Now()
		}
		usage.bytes = now.Written - first
		usage.peakBacklog = max(usage.peakBacklog, now.Written-now.Stored)

		wait.For(ctx, walSampleEvery)
	}
}
