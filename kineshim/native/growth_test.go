package native

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"kineshim/kineshim/engine"
	"kineshim/kineshim/kinetable"
	"kineshim/kineshim/native/keyspace"
	"kineshim/kineshim/native/sequencer"
	"kineshim/kineshim/valuecache"
	"kineshim/kineshim/watch"
	"kineshim/testkit/pgtest"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
)

// countedTable counts what is read from a table.
type countedTable struct {
	keyspace.TableReader
	queries atomic.Int64
	page    atomic.Int64 // the largest page of history, in bytes
	values  atomic.Int64 // the most bytes of values that one query has returned
}

func (c *countedTable) HistoryPage(
	ctx context.Context, afterID, uptoID int64, p kinetable.Page,
) ([]kinetable.HistoryRow, bool, int64, error) {
	rows, more, compacted, err := c.TableReader.HistoryPage(ctx, afterID, uptoID, p)
	c.measure(rows)
	return rows, more, compacted, err
}

func (c *countedTable) measure(rows []kinetable.HistoryRow) {
	bytes := 0
	for _, r := range rows {
		bytes += len(r.Value) + len(r.OldValue)
	}
	c.page.Store(max(c.page.Load(), int64(bytes)))
}

func (c *countedTable) Values(ctx context.Context, ids []int64, each func(id int64, value []byte) error) error {
	c.queries.Add(1)
	bytes := int64(0)
	defer func() { c.values.Store(max(c.values.Load(), bytes)) }()
	return c.TableReader.Values(ctx, ids, func(id int64, value []byte) error {
		bytes += int64(len(value))
		return each(id, value)
	})
}

// count makes the engine read its table through a countedTable.
func (k *testEngine) count() *countedTable {
	c := &countedTable{TableReader: k.Keys.Table()}
	k.Keys.SetTable(c)
	return c
}

// watching is a client's stream with one watch, whose events go to each.
type watching struct {
	grpc.ServerStream
	ctx    context.Context
	create chan *pb.WatchRequest
	each   func(*pb.WatchResponse)
}

func (w *watching) Context() context.Context { return w.ctx }

func (w *watching) Recv() (*pb.WatchRequest, error) {
	select {
	case r, ok := <-w.create:
		if !ok {
			return nil, io.EOF
		}
		return r, nil
	case <-w.ctx.Done():
		return nil, w.ctx.Err()
	}
}

func (w *watching) Send(r *pb.WatchResponse) error {
	w.each(r)
	return nil
}

// watch starts a watch, and returns when it is created.
func (k *testEngine) watch(r *pb.WatchCreateRequest, each func(*mvccpb.Event)) {
	k.t.Helper()
	created := make(chan struct{})
	ctx, cancel := context.WithCancel(context.Background())
	w := &watching{ctx: ctx, create: make(chan *pb.WatchRequest, 1), each: func(r *pb.WatchResponse) {
		if r.Created {
			close(created)
		}
		for _, e := range r.Events {
			each(e)
		}
	}}
	w.create <- &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: r}}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_ = k.Watch(w)
	}()
	k.t.Cleanup(func() { cancel(); <-ended })
	<-created
}

// previousOfExpired revokes leases of 1,000 keys each, whose values aren't in memory. It returns
// the number of queries caused by watchers that request previous values.
func previousOfExpired(t *testing.T, pg *pgtest.Server, database string, leases, watchers int) int64 {
	const keys = 1000
	k := openTestEngine(t, pg, database)
	for l := range leases {
		id := int64(l + 1)
		if _, err := k.LeaseGrant(t.Context(), new(engine.Call), &pb.LeaseGrantRequest{ID: id, TTL: 3600}); err != nil {
			t.Fatal(err)
		}
		err := k.Seq.Submit(t.Context(), nil, func(tn *sequencer.WriteTxn) error {
			for i := range keys {
				tn.Put(fmt.Sprintf("/registry/events/%d/%d", l, i), fmt.Appendf(nil, "%d of %d", i, l), id)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	k.Keys.Cache = valuecache.New(8 << 20)
	table := k.count()
	var wrong, events atomic.Int64
	all := make(chan struct{})
	for range watchers {
		k.watch(&pb.WatchCreateRequest{
			Key: []byte("/registry/"), RangeEnd: []byte("/registry0"), PrevKv: true,
		}, func(e *mvccpb.Event) {
			var l, i int
			if _, err := fmt.Sscanf(string(e.Kv.Key), "/registry/events/%d/%d", &l, &i); err != nil ||
				string(e.PrevKv.GetValue()) != fmt.Sprintf("%d of %d", i, l) {
				wrong.Add(1)
			}
			if events.Add(1) == int64(leases*keys*watchers) {
				close(all)
			}
		})
	}
	began := time.Now()
	for l := range leases {
		if _, err := k.LeaseRevoke(t.Context(), new(engine.Call), &pb.LeaseRevokeRequest{ID: int64(l + 1)}); err != nil {
			t.Fatal(err)
		}
	}
	revoked := time.Since(began)
	select {
	case <-all:
	case <-time.After(10 * time.Minute):
		t.Fatalf("%d events arrived", events.Load())
	}
	if n := wrong.Load(); n > 0 {
		t.Errorf("%d events have a wrong previous value", n)
	}
	t.Logf("%d keys revoked after %v, %d watchers had all after %v, %d queries",
		leases*keys, revoked, watchers, time.Since(began), table.queries.Load())
	return table.queries.Load()
}

// largestPrevious deletes many small keys, and then large ones, whose values aren't in memory. It
// returns the most bytes that one query for a watcher returned.
func largestPrevious(t *testing.T, pg *pgtest.Server, database string, keys, bytes int) int64 {
	const small = 1000
	k := openTestEngine(t, pg, database)
	large := make([]byte, bytes)
	for i := range small + keys {
		value := "small"
		if i >= small {
			_, _ = rand.Read(large)
			value = string(large)
		}
		k.put(fmt.Sprintf("/%04d", i), value, 0)
	}
	k.Keys.Cache = valuecache.New(8 << 20)
	table := k.count()
	all, n := make(chan struct{}), 0
	k.watch(&pb.WatchCreateRequest{Key: []byte("/"), RangeEnd: []byte("0"), PrevKv: true}, func(e *mvccpb.Event) {
		if want := len("small"); n < small && len(e.PrevKv.GetValue()) != want ||
			n >= small && len(e.PrevKv.GetValue()) != bytes {
			t.Errorf("event %d has a previous value of %d bytes", n, len(e.PrevKv.GetValue()))
		}
		if n++; n == small+keys {
			close(all)
		}
	})
	for _, span := range [][2]string{{"/0000", "/1000"}, {"/1000", "0"}} {
		if _, err := k.DeleteRange(t.Context(), new(engine.Call),
			&pb.DeleteRangeRequest{Key: []byte(span[0]), RangeEnd: []byte(span[1])}); err != nil {
			t.Fatal(err)
		}
	}
	select {
	case <-all:
	case <-time.After(5 * time.Minute):
		t.Fatal("the events do not arrive")
	}
	t.Logf("%d keys of %d bytes: at most %d at a time", keys, bytes, table.values.Load())
	return table.values.Load()
}

// largestPage has a watch read updates from history, and returns the bytes of the largest page.
func largestPage(t *testing.T, pg *pgtest.Server, database string, updates, bytes int) int64 {
	k := openTestEngine(t, pg, database)
	first := k.put("k", "", 0)
	value := make([]byte, bytes)
	for i := range updates {
		_, _ = rand.Read(value)
		value[0] = byte(i)
		k.put("k", string(value), 0)
	}
	k.again() // its commits are no longer in memory
	table := k.count()
	all, n := make(chan struct{}), 0
	k.watch(&pb.WatchCreateRequest{Key: []byte("k"), StartRevision: first + 1, PrevKv: true}, func(e *mvccpb.Event) {
		if len(e.Kv.Value) != bytes || e.Kv.Value[0] != byte(n) || n > 0 && e.PrevKv.Value[0] != byte(n-1) {
			t.Errorf("event %d is another one", n)
		}
		if n++; n == updates {
			close(all)
		}
	})
	select {
	case <-all:
	case <-time.After(5 * time.Minute):
		t.Fatal("the events do not arrive")
	}
	t.Logf("%d updates of %d bytes: the largest page has %d", updates, bytes, table.page.Load())
	return table.page.Load()
}

func TestCatchUp_RefusesTooManyBytes(t *testing.T) {
	value := make([]byte, 3<<19)
	var m missed
	var err error
	for err == nil {
		err = m.add(kinetable.HistoryRow{Value: value})
	}
	if n := len(m.changes); n == 0 || n > maxMissedBytes/len(value) || !errors.Is(err, ErrForeign) {
		t.Errorf("%d values of %d bytes: %v", n, len(value), err)
	}
}

func TestWatch_LimitsTableReads(t *testing.T) {
	pg := pgtest.New(t)
	t.Run("previous values are read together", func(t *testing.T) {
		const leases, watchers = 3, 4
		if n := previousOfExpired(t, pg, "expired", leases, watchers); n > 10*leases {
			t.Errorf("%d queries for %d values", n, 1000*leases)
		}
	})
	t.Run("previous values are limited by size", func(t *testing.T) {
		const bytes = 1 << 20
		if n := largestPrevious(t, pg, "previous", 30, bytes); n > watch.PageBytes+bytes {
			t.Errorf("%d bytes were read at a time", n)
		}
	})
	t.Run("a page of history is limited by size", func(t *testing.T) {
		const bytes = 1 << 20
		if n := largestPage(t, pg, "large", 12, bytes); n > watch.PageBytes+2*bytes {
			t.Errorf("a page has %d bytes", n)
		}
	})
}
