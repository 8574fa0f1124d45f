package replica

import (
	"context"
	"math/rand/v2"
	"testing"
	"time"

	"kineshim/kineshim/engine"
	"kineshim/testkit/pgtest"
	"kineshim/testkit/pgtest/pgbin"

	"github.com/jackc/pgx/v5"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// The commits that the replica lacks are compacted, and the standby's PostgreSQL hasn't replayed
// them yet. A replica that is loaded now would be refused like the last one.
func TestReplica_LoadsOnceAfterMissedCompaction(t *testing.T) {
	pgbin.Require(t)
	r := rand.New(rand.NewPCG(1, 2))
	pair := startPair(t)
	if err := pair.Primary.CreateDatabase("away"); err != nil {
		t.Fatal(err)
	}
	a, b := newReplicaNode(t, pair.Primary, "away"), newReplicaNode(t, pair.Standby, "away")
	a.serve()
	grantTestLeases(t, a.engine)
	last, err := someWrites(t.Context(), a.engine, r, 50)
	if err != nil {
		t.Fatal(err)
	}
	b.streams.Store(true)
	b.follow(a)
	old := b.reach(last)
	if n := b.loads.Load(); n != 1 {
		t.Fatalf("loaded %d times at first", n)
	}

	standby, err := pgx.Connect(t.Context(), pair.Standby.SuperDSN("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	defer standby.Close(context.WithoutCancel(t.Context()))
	if _, err := standby.Exec(t.Context(), "SELECT pg_wal_replay_pause()"); err != nil {
		t.Fatal(err)
	}
	b.primary.Store(new(""))
	a.stop()
	a.serve()
	if last, err = someWrites(t.Context(), a.engine, r, 50); err != nil {
		t.Fatal(err)
	}
	if _, err := a.engine.Compact(t.Context(), new(engine.Call),
		&pb.CompactionRequest{Revision: last, Physical: true}); err != nil {
		t.Fatal(err)
	}
	b.follow(a)
	select {
	case <-old.Gone:
	case <-time.After(20 * time.Second):
		t.Fatal("the old keyspace wasn't dropped")
	}
	time.Sleep(3 * loadRetryDelay) // in which nothing must happen
	if n := b.loads.Load(); n != 1 {
		t.Errorf("loaded %d more times while PostgreSQL was behind", n-1)
	}
	if _, err := standby.Exec(t.Context(), "SELECT pg_wal_replay_resume()"); err != nil {
		t.Fatal(err)
	}
	sameKeyspaces(t, a.reach(last), b.reach(last))
	if n := b.loads.Load(); n != 2 {
		t.Errorf("loaded %d times when PostgreSQL had caught up", n-1)
	}
}

// The primary's PostgreSQL serves, and its engine doesn't yet, for example because it loads the
// table itself.
func TestReplica_LoadsOnceWhilePrimaryStarts(t *testing.T) {
	pg := pgtest.New(t)
	if err := pg.CreateDatabase("early"); err != nil {
		t.Fatal(err)
	}
	a, b := newReplicaNode(t, pg, "early"), newReplicaNode(t, pg, "early")
	a.serve()
	grantTestLeases(t, a.engine)
	last, err := someWrites(t.Context(), a.engine, rand.New(rand.NewPCG(1, 2)), 20)
	if err != nil {
		t.Fatal(err)
	}
	a.stop()
	b.streams.Store(true)
	b.follow(a)
	for b.loads.Load() == 0 {
		time.Sleep(time.Millisecond)
	}
	time.Sleep(10 * followRetryDelay) // in which nothing must happen
	a.serve()
	sameKeyspaces(t, a.reach(last), b.reach(last))
	if n := b.loads.Load(); n != 1 {
		t.Errorf("loaded %d times", n)
	}
}

// A read at the standby waits for the memory budget while the primary compacts and then fails. The
// rows that it wants are gone, and nothing is wrong with the table.
func TestReplica_ReadAcrossPromotionDoesNotFailEngine(t *testing.T) {
	pg := pgtest.New(t)
	if err := pg.CreateDatabase("waits"); err != nil {
		t.Fatal(err)
	}
	a, b := newReplicaNode(t, pg, "waits"), newReplicaNode(t, pg, "waits")
	put := func() int64 {
		t.Helper()
		r, err := a.engine.Put(t.Context(), new(engine.Call), &pb.PutRequest{Key: []byte("key"), Value: []byte("x")})
		if err != nil {
			t.Fatal(err)
		}
		return r.Header.Revision
	}
	a.serve()
	put()
	b.streams.Store(true)
	b.follow(a)
	k := b.keys()
	release := k.Hold()
	defer release()
	found, err := k.Latest().Find(&pb.RangeRequest{Key: []byte("key")}, nil)
	if err != nil {
		t.Fatal(err)
	}
	last := put()
	b.reach(last) // or the promotion would drop the replica
	if _, err := a.engine.Compact(t.Context(), new(engine.Call),
		&pb.CompactionRequest{Revision: last, Physical: true}); err != nil {
		t.Fatal(err)
	}
	a.stop()
	b.serve()
	if err := k.Fill(t.Context(), found); status.Code(err) != codes.Unavailable {
		t.Errorf("the read returns %v", err)
	}
	if e := b.replica.serving.Load(); e == nil || e.Failure.Err() != nil {
		t.Error("the engine has failed")
	}
}
