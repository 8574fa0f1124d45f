package export_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/kineshim/engine"
	"kineshim/kineshim/kinetable"
	"kineshim/kineshim/native"
	"kineshim/kineshim/native/enginetest"
	"kineshim/kineshim/native/export"
	"kineshim/kineshim/native/keyspace"
	"kineshim/kineshim/snapshot"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func TestReader_AgreesWithTheEngine(t *testing.T) {
	ctx := t.Context()
	e := must(native.Open(ctx, native.Config{}, enginetest.Session(t)))
	defer e.Close()
	r := export.Reader{Keys: e.Keys}
	txn := func(ops ...*pb.RequestOp) int64 {
		return must(e.Txn(ctx, new(engine.Call), &pb.TxnRequest{Success: ops})).Header.Revision
	}
	put := func(key, value string, lease int64) *pb.RequestOp {
		return enginetest.PutOp(&pb.PutRequest{Key: []byte(key), Value: []byte(value), Lease: lease})
	}
	check := func(what string, got []snapshot.Row, revision int64) {
		t.Helper()
		var want []snapshot.Row
		for _, kv := range must(e.Range(ctx, &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Revision: revision})).Kvs {
			want = append(want, snapshot.Row{
				Key: string(kv.Key), Value: kv.Value, Create: kv.CreateRevision, Mod: kv.ModRevision, Version: kv.Version,
				Lease: kv.Lease,
			})
		}
		if !cmp.Equal(want, got, cmpopts.EquateEmpty(), cmp.Comparer(func(a, b snapshot.Row) bool {
			return string(snapshot.AppendRow(nil, a)) == string(snapshot.AppendRow(nil, b))
		})) {
			t.Fatalf("%s at revision %d: %d keys differ from the engine's %d", what, revision, len(got), len(want))
		}
	}

	// More rows and bytes than one page has, and a revision that is larger than a page.
	first, _ := r.Position()
	for n := range 6 {
		var ops []*pb.RequestOp
		for i := range 120 {
			ops = append(ops, put(fmt.Sprintf("many/%d/%d", n, i), "v", 0))
		}
		txn(ops...)
	}
	for n := range 3 {
		txn(put(fmt.Sprint("large", n), strings.Repeat("x", 1<<20), 0))
	}
	lease := must(e.LeaseGrant(ctx, new(engine.Call), &pb.LeaseGrantRequest{TTL: 600})).ID
	txn(put("\xff\x00odd", "", 0), put("leased", "1", lease), put("compact_rev_key", "1", 0))
	taken := txn(put("leased", "2", lease), put("compact_rev_key", "2", 0))
	content, release, err := r.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	txn(enginetest.DeleteOp("many/", "many0"))
	must(e.LeaseRevoke(ctx, new(engine.Call), &pb.LeaseRevokeRequest{ID: lease}))
	last := txn(put("leased", "again", 0))

	var rows []snapshot.Row
	if err := content.Rows(ctx, func(r snapshot.Row) error { rows = append(rows, r); return nil }); err != nil {
		t.Fatal(err)
	}
	release()
	check("the snapshot", rows, taken)
	if h := content.Header; h.Revision != taken || h.Keys != int64(len(rows)) {
		t.Errorf("header %+v with %d keys", h, len(rows))
	}
	keys, pages := map[string]snapshot.Row{}, 0
	apply := func(r snapshot.Row, deleted bool) {
		if keys[r.Key] = r; deleted {
			delete(keys, r.Key)
		}
	}
	for at := first; at < last; pages++ {
		at = must(r.Changes(ctx, at, last, apply))
		check("the changes", slices.SortedFunc(maps.Values(keys), func(a, b snapshot.Row) int {
			return strings.Compare(a.Key, b.Key)
		}), at)
	}
	if pages < 2 {
		t.Error("all changes came in one page")
	}

	must(e.Compact(ctx, new(engine.Call), &pb.CompactionRequest{Revision: last - 1, Physical: true}))
	if _, err := r.Changes(ctx, last-2, last, apply); err == nil {
		t.Error("read compacted changes")
	}
	revision, compacted := r.Position()
	if compacted != last-1 || must(r.Changes(ctx, compacted, revision, apply)) != last {
		t.Errorf("position %d, %d", revision, compacted)
	}
	e.Keys.Abandon()
	if _, err := r.Changes(ctx, last-1, last, apply); !errors.Is(err, keyspace.ErrDropped) {
		t.Errorf("changes of an abandoned history: %v", err)
	}
	if err := content.Rows(ctx, func(snapshot.Row) error { return nil }); err == nil {
		t.Error("read the keys of an abandoned history")
	}
}

// lagging is a standby's table that lacks all rows until it has been asked for them a few times.
type lagging struct {
	keyspace.TableReader
	behind *int
}

func (l lagging) HistoryPage(ctx context.Context, after, upto int64, p kinetable.Page) (
	[]kinetable.HistoryRow, bool, int64, error) {
	if *l.behind--; *l.behind > 0 {
		return nil, false, 0, kinetable.ErrBehind
	}
	return l.TableReader.HistoryPage(ctx, after, upto, p)
}

func (l lagging) Values(ctx context.Context, ids []int64, each func(int64, []byte) error) error {
	if *l.behind > 0 {
		return kinetable.ErrMissing
	}
	return l.TableReader.Values(ctx, ids, each)
}

func (lagging) Fail(_ context.Context, err error) error {
	return fmt.Errorf("%w: %w", keyspace.ErrStandbyUnreadable, err)
}

func TestChanges_WaitBrieflyForReplay(t *testing.T) {
	e := must(native.Open(t.Context(), native.Config{}, enginetest.Session(t)))
	defer e.Close()
	must(e.Put(t.Context(), new(engine.Call), &pb.PutRequest{Key: []byte("k"), Value: []byte("v")}))
	revision := e.Keys.Committed()
	table := lagging{e.Keys.Table(), new(math.MaxInt)}
	e.Keys.SetTable(table)
	var got string
	read := func() (int64, error) {
		return export.Reader{Keys: e.Keys}.Changes(t.Context(), revision-1, revision,
			func(r snapshot.Row, _ bool) { got += string(r.Value) })
	}
	if _, err := read(); !errors.Is(err, kinetable.ErrBehind) {
		t.Errorf("while replay is stuck: %v", err)
	}
	*table.behind = 2
	if through, err := read(); err != nil || through != revision || got != "v" {
		t.Errorf("got %q up to revision %d, %v", got, through, err)
	}
}

func TestSnapshot_WaitsForReplay(t *testing.T) {
	e := must(native.Open(t.Context(), native.Config{}, enginetest.Session(t)))
	defer e.Close()
	must(e.Put(t.Context(), new(engine.Call), &pb.PutRequest{Key: []byte("k"), Value: []byte("v")}))
	e.Keys.SetTable(lagging{e.Keys.Table(), new(3)})
	content, release, err := export.Reader{Keys: e.Keys}.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer release()
	var got string
	err = content.Rows(t.Context(), func(r snapshot.Row) error { got += string(r.Value); return nil })
	if err != nil || got != "v" {
		t.Errorf("got %q, %v", got, err)
	}
}
