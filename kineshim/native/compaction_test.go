package native

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"kineshim/internal/fsutil"
	"kineshim/kineshim/engine"
	"kineshim/kineshim/native/sequencer"
	"kineshim/testkit/pgtest"
	"kineshim/testkit/testenv"
)

const (
	testBatch = 3
	// churnKeys are rewritten in each round. They are enough for a VACUUM.
	churnKeys = 1000
)

// delayed is an engine that delays the deletion of compacted rows.
type delayed struct {
	fullDisk
	sql *pgx.Conn
}

func openDelayed(t *testing.T, pg *pgtest.Server, database string) *delayed {
	d := &delayed{testEngine: openTestEngine(t, pg, database)}
	d.free.Store(50 << 30)
	var err error
	d.sql, err = pgx.Connect(t.Context(), pg.DSN(database))
	must(t, err)
	t.Cleanup(func() { _ = d.sql.Close(t.Context()) }) // the server is discarded
	d.restart()
	d.rewrite()
	return d
}

func (d *delayed) restart() {
	must(d.t, d.Close())
	space := func(string) (fsutil.Usage, error) { return fsutil.Usage{Free: d.free.Load(), Total: 100 << 30}, nil }
	config := Config{Cluster: &fakeCluster{}, CompactionBatch: testBatch, DataDir: d.t.TempDir(), spaceOf: space}
	var err error
	d.Engine, err = Open(d.t.Context(), config, d.session)
	must(d.t, err)
}

func (d *delayed) rewrite() {
	must(d.t, d.Seq.Submit(d.t.Context(), nil, func(txn *sequencer.WriteTxn) error {
		for n := range churnKeys {
			txn.Put(fmt.Sprintf("churn/%04d", n), []byte("value"), 0)
		}
		return nil
	}))
}

// churn replaces all rows, and compacts.
func (d *delayed) churn(physical bool) {
	d.rewrite()
	d.compact(physical)
}

func (d *delayed) compact(physical bool) {
	request := &pb.CompactionRequest{Revision: d.Keys.Committed(), Physical: physical}
	_, err := d.Compact(d.t.Context(), new(engine.Call), request)
	must(d.t, err)
}

func (d *delayed) query(sql string) (n int) {
	must(d.t, d.sql.QueryRow(d.t.Context(), sql).Scan(&n))
	return n
}

func (d *delayed) rows() int { return d.query(`SELECT count(*) FROM kine WHERE name LIKE 'churn/%'`) }

func (d *delayed) expectRows(want int) {
	d.t.Helper()
	if got := d.rows(); got != want {
		d.t.Fatalf("the table has %d rows, want %d", got, want)
	}
}

func (d *delayed) awaitDeletion() {
	d.t.Helper()
	testenv.Eventually(d.t, "the deletion", func() error {
		if n := d.rows(); n != churnKeys {
			return fmt.Errorf("the table has %d rows", n)
		}
		return nil
	})
}

func TestCompact_DelaysDeletion(t *testing.T) {
	t.Parallel()
	pg := pgtest.New(t)
	for name, test := range map[string]func(*testing.T, *delayed){
		"until the batch is complete": deletesBatchAndVacuums,
		"through a restart":           delaysThroughRestart,
		"unless rows are back":        deletesLeftoversAtStart,
		"through a restart after a deletion": func(t *testing.T, d *delayed) {
			d.churn(true)
			delaysThroughRestart(t, d)
		},
		"unless it is physical": func(_ *testing.T, d *delayed) {
			d.churn(true)
			d.expectRows(churnKeys)
		},
		"until a defragmentation": func(t *testing.T, d *delayed) {
			d.churn(false)
			_, err := d.Defragment(t.Context(), &pb.DefragmentRequest{})
			must(t, err)
			d.expectRows(churnKeys)
		},
		"until space is tight": func(_ *testing.T, d *delayed) {
			d.churn(false)
			d.leave(2 << 30)
			d.awaitDeletion()
		},
	} {
		t.Run(name, func(t *testing.T) { test(t, openDelayed(t, pg, strings.ReplaceAll(name, " ", "_"))) })
	}
}

func deletesBatchAndVacuums(_ *testing.T, d *delayed) {
	for range testBatch - 1 {
		d.churn(false)
	}
	d.rewrite()
	d.expectRows((testBatch + 1) * churnKeys)
	d.churn(false)
	d.awaitDeletion()
	d.awaitVacuumEnd()
}

func (d *delayed) awaitVacuumEnd() {
	testenv.Eventually(d.t, "a VACUUM", func() error {
		if n := d.query(`SELECT pg_stat_get_vacuum_count('kine'::regclass)`); n != 1 {
			return fmt.Errorf("%d have run", n)
		}
		return nil
	})
}

func deletesLeftoversAtStart(t *testing.T, d *delayed) {
	_, err := d.sql.Exec(t.Context(), "CREATE TABLE stale AS SELECT * FROM kine WHERE name = 'churn/0000'")
	must(t, err)
	d.churn(true)
	d.churn(false)

	_, err = d.sql.Exec(t.Context(), "SET kineshim.writer = on; INSERT INTO kine SELECT * FROM stale")
	must(t, err)
	d.expectRows(2*churnKeys + 1)

	d.restart()
	d.awaitDeletion()
}

func delaysThroughRestart(t *testing.T, d *delayed) {
	d.churn(false)
	compacted := &pb.RangeRequest{Key: []byte("churn/0000"), Revision: d.Keys.Compacted() - 1}
	for range 2 {
		if _, err := d.Range(t.Context(), compacted); !errors.Is(err, rpctypes.ErrGRPCCompacted) {
			t.Errorf("a read of a compacted revision: %v", err)
		}
		d.restart()
	}
	d.rewrite()
	d.expectRows(3 * churnKeys)
	d.churn(true)
	d.expectRows(churnKeys)
}

// Commits wait behind a deletion's WAL, however much disk space is free.
func TestCompact_LimitsTheBytesOfADeletion(t *testing.T) {
	t.Parallel()
	const keys, valueBytes, limitBytes = 60, 100_000, 4 << 20
	d := openDelayed(t, pgtest.New(t), "large")
	_, err := d.sql.Exec(t.Context(), `CREATE TABLE deleted (xact xid8, bytes int);
		CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN
			INSERT INTO deleted VALUES (pg_current_xact_id(), length(OLD.value) + coalesce(length(OLD.old_value), 0));
			RETURN OLD; END$$;
		CREATE TRIGGER note BEFORE DELETE ON kine FOR EACH ROW EXECUTE FUNCTION note()`)
	must(t, err)

	// The rows of the second round are large only because of their old values.
	for _, size := range []int{valueBytes, 1, 1} {
		must(t, d.Seq.Submit(t.Context(), nil, func(txn *sequencer.WriteTxn) error {
			for n := range keys {
				txn.Put(fmt.Sprint("large/", n), make([]byte, size), 0)
			}
			return nil
		}))
	}
	d.churn(true)

	largest := d.query(`SELECT sum(bytes) FROM deleted GROUP BY xact ORDER BY 1 DESC LIMIT 1`)
	if largest < limitBytes || largest > limitBytes+valueBytes {
		t.Errorf("the largest deletion has %d bytes, want %d and at most one more row", largest, limitBytes)
	}
}
