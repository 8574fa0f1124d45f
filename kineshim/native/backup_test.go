package native

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"kineshim/kineshim/engine"
	"kineshim/kineshim/native/enginetest"
	"kineshim/kineshim/snapshot"
	"kineshim/testkit/pgtest"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/testing/protocmp"
)

// same compares keys. An empty value equals a missing one.
var same = cmp.Options{cmpopts.EquateEmpty(), protocmp.Transform()}

// write creates a small history: creations, updates, a deletion, a pair, a lease, odd keys, an
// empty value.
func write(k *testEngine) (lease int64) {
	k.t.Helper()
	granted, err := k.LeaseGrant(k.t.Context(), new(engine.Call), &pb.LeaseGrantRequest{TTL: 600})
	if err != nil {
		k.t.Fatal(err)
	}
	k.put("/registry/a", "1", 0)
	k.put("/registry/b", "1", granted.ID)
	k.put("/registry/a", "2", 0)
	k.put("gone", "x", 0)
	k.drop("gone")
	k.pair("one", "two")
	k.put("\xff\x00odd", "bytes", 0)
	k.put("compact_rev_key", "5", 0)
	k.put("compact_rev_key", "6", 0)
	k.put("empty", "", 0)
	k.pair("one", "three")
	return granted.ID
}

func TestBackupsOnPostgreSQL(t *testing.T) {
	pg := pgtest.New(t)
	for name, f := range map[string]func(*testing.T, *pgtest.Server){
		"into an empty store":      restoresIntoAnEmptyStore,
		"in place of other keys":   replacesKeys,
		"refused when unsafe":      refusesToRestore,
		"with users":               restoresUsers,
		"as a dump":                importsItsOwnDump,
		"while others write":       savesOneRevision,
		"hash":                     hashesWhatCanBeRead,
		"maintenance":              maintains,
		"after a forced promotion": jumpsAheadWhenForced,
	} {
		t.Run(name, func(t *testing.T) { f(t, pg) })
	}
}

func restoresIntoAnEmptyStore(t *testing.T, pg *pgtest.Server) {
	from, to := openTestEngine(t, pg, "from"), openTestEngine(t, pg, "to")
	lease := write(from)
	want, b := from.all(0), from.save()
	at := from.Keys.Committed()
	h, err := snapshot.Verify(bytes.NewReader(b))
	if err != nil || h.Revision != at || h.Keys != int64(len(want)) || h.Leases != 1 || h.ClusterID != "c-test" ||
		h.Compacted != -1 {
		t.Fatalf("%+v, %v, want revision %d, %d keys", h, err, at, len(want))
	}

	// The lease clock of a store that has served for a long time.
	to.pass(to.clock, time.Hour)
	r := to.restore(b, engine.RestoreOptions{})
	if r != (engine.RestoreResult{Keys: h.Keys, Revision: at}) || to.Keys.Committed() != at || to.Keys.Compacted() != at {
		t.Errorf("%+v, at %d, compacted %d", r, to.Keys.Committed(), to.Keys.Compacted())
	}
	if diff := cmp.Diff(want, to.all(0), same); diff != "" {
		t.Error(diff)
	}
	if a, b := from.hash(0), to.hash(0); a.Hash == b.Hash {
		t.Error("different histories, one hash") // the other one is compacted
	}
	if _, err := to.Range(t.Context(),
		&pb.RangeRequest{Key: []byte("one"), Revision: at - 1}); err != rpctypes.ErrGRPCCompacted {
		t.Errorf("a revision of which the snapshot knows nothing: %v", err)
	}
	ttl, err := to.LeaseTimeToLive(t.Context(), new(engine.Call), &pb.LeaseTimeToLiveRequest{ID: lease, Keys: true})
	if err != nil || ttl.GrantedTTL != 600 || ttl.TTL < 590 || ttl.TTL > 600 || len(ttl.Keys) != 1 ||
		string(ttl.Keys[0]) != "/registry/b" {
		t.Errorf("%v, %v", ttl, err)
	}
	// Writes continue, and another engine finds the same.
	for n := range 3 {
		if got := to.put("/registry/a", fmt.Sprint("again ", n), 0); got != at+int64(n)+1 {
			t.Errorf("revision %d after %d", got, at)
		}
	}
	want = to.all(0)
	to.again()
	if diff := cmp.Diff(want, to.all(0), same); diff != "" {
		t.Error(diff)
	}
	if kv := want[0]; to.Keys.Committed() != at+3 || string(kv.Key) != "/registry/a" || kv.Version != 5 {
		t.Errorf("at %d: %v", to.Keys.Committed(), kv)
	}
	// A new snapshot equals the restored one.
	to.restore(to.save(), engine.RestoreOptions{Replace: true})
	if diff := cmp.Diff(want, to.all(0), same); diff != "" {
		t.Error(diff)
	}
}

func replacesKeys(t *testing.T, pg *pgtest.Server) {
	k := openTestEngine(t, pg, "replace")
	write(k)
	want, b := k.all(0), k.save()
	k.put("/registry/later", "lost", 0)
	for range 20 {
		k.put("/registry/a", "lost", 0)
	}
	k.drop("one")
	at := k.Keys.Committed()
	if _, err := k.Compact(t.Context(), new(engine.Call), &pb.CompactionRequest{Revision: at - 5}); err != nil {
		t.Fatal(err)
	}
	clock := time.Now().UnixMicro()
	r := k.restore(b, engine.RestoreOptions{Replace: true})
	if r.Revision < clock || k.Keys.Committed() != r.Revision || k.Keys.Compacted() != r.Revision {
		t.Errorf("%+v after %d, compacted %d", r, at, k.Keys.Compacted())
	}
	if diff := cmp.Diff(want, k.all(0), same); diff != "" {
		t.Error(diff)
	}
	// A client can't continue from a revision that it may have cached.
	for _, old := range []int64{1, at - 1, at, at + 1, r.Revision - 1} {
		if _, err := k.Range(t.Context(),
			&pb.RangeRequest{Key: []byte("one"), Revision: old}); err != rpctypes.ErrGRPCCompacted {
			t.Errorf("at %d: %v", old, err)
		}
	}
	if got := k.put("new", "1", 0); got != r.Revision+1 {
		t.Errorf("revision %d after %d", got, r.Revision)
	}
	k.pair("one", "two")
	want = k.all(0)
	k.again()
	if diff := cmp.Diff(want, k.all(0), same); diff != "" || k.Keys.Committed() != r.Revision+2 {
		t.Errorf("at %d: %s", k.Keys.Committed(), diff)
	}
	// Only the restored keys exist, and no revision is reused that a client could have seen.
	at = k.Keys.Committed()
	empty := enginetest.EncodeSnapshot(t, 3, nil)
	r = k.restore(empty, engine.RestoreOptions{Replace: true})
	if r.Keys != 0 || r.Revision <= at || len(k.all(0)) != 0 {
		t.Errorf("%+v", r)
	}
	future := r.Revision * 2
	r = k.restore(enginetest.EncodeSnapshot(t, future, nil), engine.RestoreOptions{Bump: true})
	if r.Revision != k.Keys.Committed() || r.Revision != future+snapshot.FallbackJump {
		t.Errorf("%+v", r)
	}
	k.put("and", "on", 0)
	k.again()
	if len(k.all(0)) != 1 {
		t.Error("lost")
	}
}

// After a forced promotion, clients may have seen more of the history than the table has. What they
// saw must not be confused with what comes next.
func jumpsAheadWhenForced(t *testing.T, pg *pgtest.Server) {
	k := openTestEngine(t, pg, "forced")
	write(k)
	k.put("one", "again", 0)
	want, at, lineage := k.all(0), k.Keys.Committed(), k.Keys.Lineage.Load()
	k.session.Forced, k.session.Epoch = true, 2
	k.again()
	begun := k.Keys.Committed()
	if begun < 2*epochRevisions || begun >= 3*epochRevisions-epochRevisions/2 || k.Keys.Compacted() != begun ||
		k.Keys.Lineage.Load() == lineage {
		t.Errorf("at %d, compacted %d, after %d; lineage %d after %d",
			k.Keys.Committed(), k.Keys.Compacted(), at, k.Keys.Lineage.Load(), lineage)
	}
	if diff := cmp.Diff(want, k.all(0), same); diff != "" {
		t.Error(diff)
	}
	// the other node may have served alone for a long time
	for _, lost := range []int64{at, at + 1, at + 50, at + 100*RevisionJump} {
		if _, err := k.Range(t.Context(),
			&pb.RangeRequest{Key: []byte("one"), Revision: lost}); err != rpctypes.ErrGRPCCompacted {
			t.Errorf("at %d: %v", lost, err)
		}
		enginetest.StartWatcher(t, k.Watch, lost).AwaitCanceled(t, k.Keys.Compacted())
	}
	got, err := k.Txn(t.Context(), new(engine.Call), &pb.TxnRequest{Compare: []*pb.Compare{{
		Key: []byte("one"), Target: pb.Compare_MOD, Result: pb.Compare_EQUAL,
		TargetUnion: &pb.Compare_ModRevision{ModRevision: at + 7},
	}}})
	if err != nil || got.Succeeded {
		t.Errorf("compared with what is lost: %v, %v", got, err)
	}
	if r := k.put("new", "1", 0); r != begun+1 {
		t.Errorf("revision %d", r)
	}
	want, now := k.all(0), k.Keys.Committed()
	k.session.Forced, k.session.Epoch = false, 3
	k.again()
	if diff := cmp.Diff(want, k.all(0), same); diff != "" || k.Keys.Committed() != now {
		t.Errorf("at %d, not %d: %s", k.Keys.Committed(), now, diff)
	}
}

func refusesToRestore(t *testing.T, pg *pgtest.Server) {
	k := openTestEngine(t, pg, "refuse")
	k.put("mine", "1", 0)
	b := k.save()
	k.put("mine", "2", 0)
	try := func(b []byte, o engine.RestoreOptions) error {
		_, err := k.Restore(t.Context(), bytes.NewReader(b), o)
		return err
	}
	if err := try(b, engine.RestoreOptions{}); status.Code(err) != codes.FailedPrecondition {
		t.Errorf("keys would be lost: %v", err)
	}
	if err := try(b[:len(b)-1], engine.RestoreOptions{Replace: true}); status.Code(err) != codes.InvalidArgument {
		t.Errorf("cut short: %v", err)
	}
	if kvs := k.all(0); len(kvs) != 1 || string(kvs[0].Value) != "2" || k.put("mine", "3", 0) != 4 {
		t.Errorf("something has changed: %v", kvs)
	}
}

func restoresUsers(t *testing.T, pg *pgtest.Server) {
	from, to := openTestEngine(t, pg, "users1"), openTestEngine(t, pg, "users2")
	from.put("a", "1", 0)
	without := from.save()
	from.users("secret")
	from.put("b", "1", 0)
	b := from.save()
	to.restore(b, engine.RestoreOptions{})
	login := func(password string) error {
		r, err := to.Authenticate(t.Context(), &pb.AuthenticateRequest{Name: "root", Password: password})
		if err == nil && r.Token == "" {
			t.Error("no token")
		}
		return err
	}
	if err := login("secret"); err != nil || login("other") == nil ||
		to.Keys.Access().Revision() != from.Keys.Access().Revision() {
		t.Errorf("%v, at revision %d", err, to.Keys.Access().Revision())
	}
	to.restore(without, engine.RestoreOptions{Replace: true})
	if err := login("secret"); err != nil {
		t.Errorf("a snapshot without users has removed them: %v", err)
	}
	to.drop("a")
	if _, err := to.Restore(t.Context(), bytes.NewReader(b),
		engine.RestoreOptions{TempDir: t.TempDir()}); status.Code(err) != codes.FailedPrecondition {
		t.Errorf("users would be lost: %v", err)
	}
	if err := login("secret"); err != nil {
		t.Error(err)
	}
}

func savesOneRevision(t *testing.T, pg *pgtest.Server) {
	k := openTestEngine(t, pg, "busy")
	for n := range 400 {
		k.put(fmt.Sprintf("key-%03d", n), "0", 0)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var writing sync.WaitGroup
	for w := range 4 {
		rnd := rand.New(rand.NewPCG(uint64(w), 1))
		writing.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				key := []byte(fmt.Sprintf("key-%03d", rnd.IntN(500)))
				if rnd.IntN(4) == 0 {
					_, _ = k.DeleteRange(ctx, new(engine.Call), &pb.DeleteRangeRequest{Key: key})
				} else {
					_, _ = k.Put(ctx, new(engine.Call), &pb.PutRequest{Key: key, Value: fmt.Append(nil, n)})
				}
			}
		})
	}
	for range 4 {
		b := k.save()
		r, err := snapshot.NewReader(bytes.NewReader(b))
		if err != nil {
			t.Fatal(err)
		}
		want := k.all(r.Header().Revision)
		if int64(len(want)) != r.Header().Keys {
			t.Fatalf("%d keys at revision %d, saved %d", len(want), r.Header().Revision, r.Header().Keys)
		}
		for _, kv := range want {
			rec, err := r.Next()
			if err != nil {
				t.Fatal(err)
			}
			got := &mvccpb.KeyValue{
				Key: []byte(rec.Row.Key), Value: rec.Row.Value, CreateRevision: rec.Row.Create,
				ModRevision: rec.Row.Mod, Version: rec.Row.Version, Lease: rec.Row.Lease,
			}
			if diff := cmp.Diff(kv, got, same); diff != "" {
				t.Fatal(diff)
			}
		}
		if _, err := k.Compact(t.Context(), new(engine.Call),
			&pb.CompactionRequest{Revision: r.Header().Revision}); err != nil {
			t.Fatal(err)
		}
	}
	cancel()
	writing.Wait()
}
