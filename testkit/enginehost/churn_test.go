package enginehost

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"kineshim/kineshim/native"
	"kineshim/testkit/pgtest"
)

// churn is the length of the history that plain kine has left, and the rate at which Kubernetes
// then writes.
type churn struct {
	revisions, keys int64
	writesPerSecond int
	compactEvery    time.Duration
	length          time.Duration
	sampleEvery     time.Duration
}

const (
	writers = 8
	// maxGrowth is how much larger the table may be in the second half than it was soon after the
	// beginning.
	maxGrowth = 1.15
	// mortalEvery: one in this many of kine's keys is created and deleted repeatedly in its
	// history. The writers skip these, because the number of keys must not grow.
	mortalEvery = 10
	// hotKeys take 6 of 10 updates, as leases and the status of nodes do.
	hotKeys = 2000
	// eventTTL is in seconds.
	eventTTL = 360
	// writeTimeout is the timeout of a single write.
	writeTimeout = 30 * time.Second
)

// Compaction must free as much space as the writes use. The table is filled with a long history as
// plain kine would have written it, and the engine adopts and compacts it. KINESHIM_LONG=1 then
// writes for an hour; otherwise, only the writes and compactions themselves are tested.
func TestTable_DoesNotGrowUnderSteadyWrites(t *testing.T) {
	c := churn{revisions: 5000, keys: 1000, writesPerSecond: 100, compactEvery: 500 * time.Millisecond,
		length: 3 * time.Second, sampleEvery: 300 * time.Millisecond}
	long := os.Getenv("KINESHIM_LONG") == "1"
	if long {
		c = churn{revisions: 5_000_000, keys: 200_000, writesPerSecond: 300, compactEvery: time.Minute,
			length: time.Hour, sampleEvery: time.Minute}
	}
	// As on a real node, where they depend on how much is written and kept.
	pg := pgtest.New(t, "fsync=on", "full_page_writes=on", "wal_level=replica", "wal_log_hints=on",
		"wal_keep_size=64MB", "jit=off")
	if err := pg.CreateDatabase(DefaultDatabase); err != nil {
		t.Fatal(err)
	}
	conn, err := pgx.Connect(t.Context(), pg.DSN(DefaultDatabase))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(context.WithoutCancel(t.Context()))
	if err := c.fill(t.Context(), conn); err != nil {
		t.Fatal(err)
	}
	client := c.serve(t, pg)
	newest, err := client.Get(t.Context(), "/none")
	if err != nil {
		t.Fatal(err)
	}
	// Without a deadline, the server would give up on the call after two minutes.
	deleting, cancel := context.WithTimeout(t.Context(), 30*time.Minute)
	defer cancel()
	if _, err := client.Compact(deleting, newest.Header.Revision, clientv3.WithCompactPhysical()); err != nil {
		t.Fatal(err)
	}
	// The space freed from the history would hide growth.
	if _, err := conn.Exec(t.Context(), "VACUUM (FULL, ANALYZE) kine"); err != nil {
		t.Fatal(err)
	}

	sizes := c.run(t, client, conn, newest.Header.Revision)
	if err := grown(sizes); long && err != nil {
		t.Error(err)
	}
}

// serve starts the engine, which may take minutes to adopt and load a large table.
func (c churn) serve(t *testing.T, pg *pgtest.Server) *clientv3.Client {
	t.Helper()
	host, err := Start(Options{Engine: native.Factory(native.Config{}), PG: pg, StartTimeout: 10 * time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{host.Address()}, Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		client.Close()
		if err := host.Close(); err != nil {
			t.Error(err)
		}
	})
	return client
}

// run writes and compacts, and returns the table's sizes in bytes, including indexes and TOAST.
func (c churn) run(t *testing.T, client *clientv3.Client, conn *pgx.Conn, compacted int64) (sizes []int64) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), c.length)
	defer cancel()
	all, ctx := errgroup.WithContext(ctx)
	for number := range writers {
		w := &writer{churn: c, client: client, number: int64(number), random: rand.New(rand.NewPCG(1, uint64(number))),
			revisions: map[string]int64{}}
		all.Go(func() error { return every(ctx, writers*time.Second/time.Duration(c.writesPerSecond), w.write) })
	}
	var before int64
	all.Go(func() error {
		return every(ctx, c.compactEvery, func(ctx context.Context) error { // as an API server does
			now, err := client.Get(ctx, "/none")
			if err == nil && before > compacted {
				_, err = client.Compact(ctx, before)
				compacted = before
			}
			if err == nil {
				before = now.Header.Revision
			}
			return err
		})
	})
	all.Go(func() error {
		return every(ctx, c.sampleEvery, func(ctx context.Context) error {
			var rows, dead, table, indexes, total int64
			err := conn.QueryRow(ctx,
				`SELECT n_live_tup, n_dead_tup, pg_table_size('kine'), pg_indexes_size('kine'), pg_total_relation_size('kine')
				+ pg_total_relation_size('kineshim_state') + pg_total_relation_size('kineshim_lease')
				FROM pg_stat_user_tables WHERE relid = 'kine'::regclass`).Scan(&rows, &dead, &table, &indexes, &total)
			if err == nil {
				sizes = append(sizes, total)
				t.Logf("%d rows, %d dead; table %d kB, indexes %d kB, total %d kB", rows, dead, table>>10, indexes>>10, total>>10)
			}
			return err
		})
	})
	if err := all.Wait(); err != nil {
		t.Fatal(err)
	}
	return sizes
}

// every calls f at an interval until ctx is canceled or f fails. A call that takes longer delays
// the next ones, without a burst afterwards.
func every(ctx context.Context, interval time.Duration, f func(context.Context) error) error {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		once, cancel := context.WithTimeout(context.WithoutCancel(ctx), writeTimeout)
		err := f(once)
		cancel()
		if err != nil {
			return err
		}
	}
}

// grown compares the sizes of the second half with that after a sixth of the time, when the writes
// have filled the packed table as far as they must.
func grown(sizes []int64) error {
	if len(sizes) < 6 {
		return fmt.Errorf("%d sizes are too few", len(sizes))
	}
	first := sizes[len(sizes)/6]
	for _, size := range sizes[len(sizes)/2:] {
		if float64(size) > maxGrowth*float64(first) {
			return fmt.Errorf("the table has grown from %d to %d kB", first>>10, size>>10)
		}
	}
	return nil
}

func TestGrown_IgnoresInitialGrowth(t *testing.T) {
	for name, c := range map[string]struct {
		sizes []int64
		bad   bool
	}{
		"flat":                  {sizes: []int64{10, 100, 100, 100, 100, 114}},
		"grows in the end":      {sizes: []int64{10, 100, 100, 100, 100, 116}, bad: true},
		"grows in the middle":   {sizes: []int64{10, 100, 100, 116, 100, 100}, bad: true},
		"large before its time": {sizes: []int64{10, 100, 200, 100, 100, 100}},
		"ended early":           {sizes: []int64{10, 100}, bad: true},
	} {
		if err := grown(c.sizes); (err != nil) != c.bad {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// writer writes as Kubernetes does, to keys that no other writer has.
type writer struct {
	churn
	client    *clientv3.Client
	number    int64
	random    *rand.Rand
	revisions map[string]int64 // of keys that it has written or read
	objects   []string         // that it has created and not deleted
	created   int
	lease     clientv3.LeaseID
	leaseEnds time.Time // for new events; it expires later
}

// write creates an event or an object, deletes an object, or updates one of the keys that kine has
// left.
func (w *writer) write(ctx context.Context) error {
	switch p := w.random.IntN(100); {
	case p < 12:
		if time.Now().After(w.leaseEnds) {
			granted, err := w.client.Grant(ctx, eventTTL)
			if err != nil {
				return err
			}
			w.lease, w.leaseEnds = granted.ID, time.Now().Add(time.Minute)
		}
		return w.change(ctx, w.fresh("events"), clientv3.WithLease(w.lease))
	case p < 19:
		key := w.fresh("replicasets")
		w.objects = append(w.objects, key)
		return w.change(ctx, key)
	case p < 26 && len(w.objects) > 0:
		key := w.objects[0]
		w.objects = w.objects[1:]
		return w.commit(ctx, key, clientv3.OpDelete(key))
	}
	among := w.keys
	if w.random.IntN(10) < 6 {
		among = min(among, hotKeys)
	}
	number := w.random.Int64N(among)
	for number%mortalEvery == 0 || number/mortalEvery%writers != w.number {
		number = w.random.Int64N(among)
	}
	key := keyOf(number)
	if _, known := w.revisions[key]; !known {
		answer, err := w.client.Get(ctx, key)
		if err != nil {
			return err
		}
		if len(answer.Kvs) != 1 {
			return fmt.Errorf("%s is lost", key)
		}
		w.revisions[key] = answer.Kvs[0].ModRevision
	}
	return w.change(ctx, key)
}

func (w *writer) fresh(kind string) string {
	w.created++
	key := fmt.Sprintf("/registry/%s/default/%d-%d", kind, w.number, w.created)
	w.revisions[key] = 0
	return key
}

// change writes a value that compresses badly. One key in a hundred always has a value large enough
// for TOAST, because the total size of all values must not grow either.
func (w *writer) change(ctx context.Context, key string, options ...clientv3.OpOption) error {
	words := 10 + w.random.IntN(20)
	if strings.HasSuffix(key, "01") {
		words = 400
	}
	var value strings.Builder
	for range words {
		fmt.Fprintf(&value, "%016x", w.random.Uint64())
	}
	return w.commit(ctx, key, clientv3.OpPut(key, value.String(), options...))
}

// commit is how Kubernetes writes: only if the key is still at the revision that the writer knows.
func (w *writer) commit(ctx context.Context, key string, op clientv3.Op) error {
	answer, err := w.client.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", w.revisions[key])).
		Then(op).Commit()
	if err != nil {
		return err
	}
	if !answer.Succeeded {
		return fmt.Errorf("%s is no longer at revision %d", key, w.revisions[key])
	}
	w.revisions[key] = answer.Header.Revision
	if op.IsDelete() || strings.HasPrefix(key, "/registry/events/") {
		delete(w.revisions, key)
	}
	return nil
}

// fillSQL writes rows as kine would: the keys in turn, one row each, repeatedly. Row n (from 0) has
// the ID n + 2, since 1 is compact_rev_key's; $1 and $2 are the first n and the one after the last,
// $3 the number of keys.
const fillSQL = `INSERT INTO kine (id, name, created, deleted, create_revision, prev_revision, lease, value, old_value)
SELECT id, '/registry/pods/object-' || lpad(k::text, 8, '0'),
	CASE WHEN phase = 0 THEN 1 ELSE 0 END,
	CASE WHEN gone THEN 1 ELSE 0 END,
	CASE WHEN phase = 0 OR gone THEN 0 ELSE id - phase * $3::bigint END,
	CASE WHEN g = 0 THEN 0 ELSE id - $3::bigint END,
	0,
	CASE WHEN NOT gone THEN convert_to(repeat(md5(id::text), 9) || k, 'UTF8') END,
	CASE WHEN phase > 0 THEN convert_to(repeat(md5((id - $3::bigint)::text), 9) || k, 'UTF8') END
FROM (SELECT *, CASE WHEN mortal THEN g % 5 ELSE g END AS phase, mortal AND g % 5 = 4 AS gone
	FROM (SELECT n + 2 AS id, n % $3::bigint AS k, n / $3::bigint AS g, (n % $3::bigint) % 10 = 0 AS mortal
		FROM generate_series($1::bigint, $2::bigint - 1) AS n) a) b`

// enlargeSQL makes the large keys as large as writer.change keeps them, so that the live data
// doesn't grow. It only changes their newest rows, which begin at fillSQL's n = $1.
const enlargeSQL = `UPDATE kine SET (value, old_value) = (
	SELECT v, v FROM (SELECT convert_to(string_agg(md5(id || ' ' || i), ''), 'UTF8') AS v
		FROM generate_series(1, 200) AS i) large)
WHERE id >= $1::bigint + 2 AND name LIKE '%01'`

// keyOf is the key that fillSQL gives a number.
func keyOf(number int64) string { return fmt.Sprintf("/registry/pods/object-%08d", number) }

// fill creates kine's table and its rows, without kine's indexes, which the engine drops.
func (c churn) fill(ctx context.Context, conn *pgx.Conn) error {
	if _, err := conn.Exec(ctx,
		`CREATE TABLE kine (id BIGSERIAL PRIMARY KEY, name text COLLATE "C", created INTEGER, deleted INTEGER,
		create_revision BIGINT, prev_revision BIGINT, lease INTEGER, value bytea, old_value bytea);
		INSERT INTO kine VALUES (1, 'compact_rev_key', 1, 0, 0, 0, 0, '', NULL)`); err != nil {
		return err
	}
	if _, err := conn.Exec(ctx, fillSQL, 0, c.revisions, c.keys); err != nil {
		return err
	}
	if _, err := conn.Exec(ctx, enlargeSQL, c.revisions-c.keys); err != nil {
		return err
	}
	if _, err := conn.Exec(ctx, "SELECT setval('kine_id_seq', (SELECT max(id) FROM kine))"); err != nil {
		return err
	}
	_, err := conn.Exec(ctx, "VACUUM (ANALYZE) kine")
	return err
}
