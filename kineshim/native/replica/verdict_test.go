package replica

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kineshim/internal/damage"
	"kineshim/kineshim/engine"
	"kineshim/kineshim/native/enginetest"
	"kineshim/kineshim/native/keyspace"
	"kineshim/kineshim/snapshot"
	"kineshim/testkit/pgtest"
	"kineshim/testkit/pgtest/pgbin"
	"kineshim/testkit/testenv"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func (n *replicaNode) scrub(ctx context.Context) (verifiable bool, err error) {
	return n.replica.Scrub(ctx, damage.Urgent, func(string, uint64, uint64) {})
}

// operations are what may happen to an intact table. Each returns the error of a request that failed.
var operations = []struct {
	name string
	do   func(context.Context, *replicaNode, *rand.Rand) error
}{
	{"compact", func(ctx context.Context, n *replicaNode, r *rand.Rand) error {
		k := n.keys()
		from := max(k.Compacted(), 0) + 1
		_, err := n.engine.Compact(ctx, new(engine.Call), &pb.CompactionRequest{
			Revision: max(from, k.Committed()-int64(r.IntN(3)*r.IntN(10))), Physical: r.IntN(2) == 0,
		})
		return err
	}},
	{"defragment", func(ctx context.Context, n *replicaNode, _ *rand.Rand) error {
		_, err := n.engine.Defragment(ctx, &pb.DefragmentRequest{})
		return err
	}},
	{"expiring lease", func(ctx context.Context, n *replicaNode, _ *rand.Rand) error {
		l, err := n.engine.LeaseGrant(ctx, new(engine.Call), &pb.LeaseGrantRequest{TTL: 1})
		if err == nil {
			_, err = n.engine.Put(ctx, new(engine.Call), &pb.PutRequest{Key: fmt.Append(nil, "lease-", l.ID), Lease: l.ID})
		}
		return err
	}},
	{"revoke", func(ctx context.Context, n *replicaNode, _ *rand.Rand) error {
		_, err := n.engine.LeaseRevoke(ctx, new(engine.Call), &pb.LeaseRevokeRequest{ID: testLease})
		if err == nil {
			_, err = n.engine.LeaseGrant(ctx, new(engine.Call), &pb.LeaseGrantRequest{ID: testLease, TTL: 3600})
		}
		return err
	}},
	{"add a role", func(ctx context.Context, n *replicaNode, r *rand.Rand) error {
		_, err := n.engine.(engine.AccessEngine).RoleAdd(ctx, new(engine.Call),
			&pb.AuthRoleAddRequest{Name: fmt.Sprint("role", r.Int())})
		return err
	}},
	{"delete everything", func(ctx context.Context, n *replicaNode, _ *rand.Rand) error {
		_, err := n.engine.DeleteRange(ctx, new(engine.Call), &pb.DeleteRangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
		return err
	}},
	{"restart the engine", func(_ context.Context, n *replicaNode, _ *rand.Rand) error {
		n.stop()
		n.serve()
		return nil
	}},
	{"restore", func(ctx context.Context, n *replicaNode, _ *rand.Rand) error { return n.restore(ctx) }},
}

// restore replaces all data by a small snapshot, and serves that.
func (n *replicaNode) restore(ctx context.Context) error {
	leases := []snapshot.Lease{{ID: testLease, TTL: 3600, Remaining: time.Hour},
		{ID: testLease + 1, TTL: 3600, Remaining: time.Hour}}
	file := enginetest.EncodeSnapshot(n.t, 9, leases,
		snapshot.Row{Key: "key-01", Value: []byte("restored"), Create: 3, Mod: 7, Version: 2, Lease: testLease})
	_, err := n.engine.(engine.Restorer).Restore(ctx, bytes.NewReader(file), engine.RestoreOptions{Replace: true})
	n.stop()
	n.serve()
	return err
}

// Both copies are verified all the time, while everything but damage happens to them.
func TestVerdict_NeverFalse(t *testing.T) {
	pgbin.Require(t)
	seed := rand.Uint64()
	t.Log("seed", seed)
	r := rand.New(rand.NewPCG(seed, 0))
	pair := startPair(t)
	if err := pair.Primary.CreateDatabase("intact"); err != nil {
		t.Fatal(err)
	}
	a, b := newReplicaNode(t, pair.Primary, "intact"), newReplicaNode(t, pair.Standby, "intact")
	a.serve()
	grantTestLeases(t, a.engine)
	b.streams.Store(true)
	b.follow(a)

	ctx, cancel := context.WithCancel(t.Context())
	var verifiers sync.WaitGroup
	defer verifiers.Wait()
	defer cancel()
	passed := map[string]*atomic.Bool{} // in this round
	for name, verify := range map[string]func() error{
		"the primary's scrub":  func() error { _, err := a.scrub(ctx); return err },
		"the standby's scrub":  func() error { _, err := b.scrub(ctx); return err },
		"the standby's check":  func() error { return b.replica.Check(ctx, false) },
		"the primary's extent": func() error { _, err := a.replica.Extent(ctx); return err },
	} {
		ok := new(atomic.Bool)
		passed[name] = ok
		verifiers.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
				switch err := verify(); {
				case err == nil:
					ok.Store(true)
				case damage.In(err).Scope != damage.None:
					t.Errorf("%s: %v", name, err)
					return
				}
			}
		})
	}

	rounds := 12
	if testing.Short() {
		rounds = 2
	}
	for range rounds {
		for _, i := range r.Perm(len(operations)) {
			last, err := someWrites(ctx, a.engine, r, 10+r.IntN(20))
			if err != nil {
				t.Fatal(err)
			}
			if _, err = a.engine.Put(ctx, new(engine.Call), &pb.PutRequest{Key: []byte("progress")}); err == nil {
				err = operations[i].do(ctx, a, r)
			}
			if err != nil {
				t.Fatalf("%s after revision %d: %v", operations[i].name, last, err)
			}
			if err := a.replica.Check(ctx, true); err != nil {
				t.Fatalf("the check after %q: %v", operations[i].name, err)
			}
		}
		for name, ok := range passed {
			testenv.Until(t, name+" has finished in this round", func() bool { return ok.Swap(false) })
		}
	}
	for name, n := range map[string]*replicaNode{"primary": a, "standby": b} {
		testenv.Until(t, "the "+name+"'s table is verified", func() bool {
			verifiable, err := n.scrub(ctx)
			return verifiable && err == nil
		})
	}
}

// What a scrub has read before a restore says nothing about the restored table.
func TestScrub_StartsAgainAfterARestore(t *testing.T) {
	n, edit := written(t, pgtest.New(t), "restored")
	var once sync.Once
	_, err := n.replica.Scrub(t.Context(), damage.Urgent, func(string, uint64, uint64) {
		once.Do(func() {
			if err := n.restore(t.Context()); err != nil {
				t.Fatal(err)
			}
			edit("DELETE FROM kine WHERE name = 'key-01'")
		})
	})
	if damage.In(err).Scope == damage.None {
		t.Errorf("the restored table has lost its key, but the scrub returned %v", err)
	}
}

func TestScrub_HasNoVerdictIfRestoresKeepInterrupting(t *testing.T) {
	n, _ := written(t, pgtest.New(t), "interrupted")
	restores := 0
	_, err := n.replica.Scrub(t.Context(), damage.Urgent, func(step string, _, _ uint64) {
		if step != "reading the history" { // which each attempt reports once
			return
		}
		if restores++; restores > 3 {
			t.Fatal("the scrub doesn't give up")
		}
		if err := n.restore(t.Context()); err != nil {
			t.Fatal(err)
		}
	})
	if !errors.Is(err, keyspace.ErrDropped) || damage.In(err).Scope != damage.None || restores != 3 {
		t.Errorf("after %d restores, the scrub returned %v", restores, err)
	}
}

// written returns a serving node whose table has every kind of row, and a function that edits the table
// as a lost or stale page would.
func written(t *testing.T, pg *pgtest.Server, database string) (n *replicaNode, edit func(sql string)) {
	t.Helper()
	if err := pg.CreateDatabase(database); err != nil {
		t.Fatal(err)
	}
	n = newReplicaNode(t, pg, database)
	n.serve()
	grantTestLeases(t, n.engine)
	admin := pg.Admin(t, database)
	edit = func(sql string) {
		t.Helper()
		if tag, err := admin.Exec(t.Context(), "SET kineshim.writer = on; "+sql); err != nil || tag.RowsAffected() == 0 {
			t.Fatalf("%s: %v, %v", sql, tag, err)
		}
	}
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, e := t.Context(), n.engine
	put := func(key string) {
		must(e.Put(ctx, new(engine.Call), &pb.PutRequest{Key: []byte(key), Value: []byte("v"), Lease: testLease}))
	}
	remove := func(key string) { must(e.DeleteRange(ctx, new(engine.Call), &pb.DeleteRangeRequest{Key: []byte(key)})) }
	put("old")
	put("forgotten")
	edit("CREATE TABLE stale AS SELECT * FROM kine WHERE name = 'forgotten'")
	remove("forgotten")
	put("rewritten")
	edit("CREATE TABLE replaced AS SELECT * FROM kine WHERE name = 'rewritten'")
	put("rewritten")
	must(e.Compact(ctx, new(engine.Call), &pb.CompactionRequest{Revision: n.keys().Committed(), Physical: true}))
	must(e.(engine.AccessEngine).RoleAdd(ctx, new(engine.Call), &pb.AuthRoleAddRequest{Name: "reader"}))
	put("rewritten")
	put("rewritten")
	put("deleted")
	remove("deleted")
	put("last")
	return n, edit
}

func TestCheck_GivesUpOnLockedTable(t *testing.T) {
	pg := pgtest.New(t)
	n, _ := written(t, pg, "locked")
	if _, err := pg.Admin(t, "locked").Exec(t.Context(), "BEGIN; LOCK TABLE kine"); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := n.replica.Check(ctx, true); err == nil || ctx.Err() != nil || damage.IsRefusal(err) ||
		damage.In(err).Scope != damage.None {
		t.Errorf("got %v, want a prompt error without a verdict", err)
	}
}

func TestVerdict_FindsWhatPassesChecksums(t *testing.T) {
	const newest = "(SELECT max(id) FROM kine WHERE name = '%s')"
	const keepXID = ", digest_xid = pg_current_xact_id()::xid"
	pg := pgtest.New(t)
	for i, c := range []struct{ name, sql string }{
		{"a key's only row", "DELETE FROM kine WHERE name = 'old'"},
		{"a key's newest row", fmt.Sprintf("DELETE FROM kine WHERE id = "+newest, "rewritten")},
		{"a row that only watches need", fmt.Sprintf("DELETE FROM kine WHERE id = "+newest+" - 1", "rewritten")},
		{"a tombstone", fmt.Sprintf("DELETE FROM kine WHERE id = "+newest, "deleted")},
		{"a compacted row is back", "INSERT INTO kine SELECT * FROM stale"},
		{"another key", "UPDATE kine SET name = 'older' WHERE name = 'old'"},
		{"a key lease", fmt.Sprint("DELETE FROM kineshim_lease WHERE id = ", testLease+1)},
		{"a key lease's TTL", "UPDATE kineshim_lease SET ttl = 1"},
		{"the state", "DELETE FROM kineshim_state"},
	} {
		t.Run(c.name, func(t *testing.T) {
			n, edit := written(t, pg, fmt.Sprint("damaged", i))
			if verifiable, err := n.scrub(t.Context()); !verifiable || err != nil {
				t.Fatalf("before: verifiable %v, %v", verifiable, err)
			}
			edit(c.sql)
			_, err := n.scrub(t.Context())
			if f := damage.In(err); f.Scope != damage.Keys || f.Check != damage.Memory {
				t.Errorf("the scrub: %#v", err)
			}
			if err := n.replica.Recheck(t.Context(), damage.TableLoad, true); !damage.IsSymptom(err) {
				t.Errorf("the recheck: %v", err)
			}
			if err := n.replica.Check(t.Context(), true); damage.In(err).Scope != damage.Keys {
				t.Errorf("the check: %v", err)
			}
		})
	}
	t.Run("a replaced row is back", func(t *testing.T) {
		n, edit := written(t, pg, "replaced")
		edit("INSERT INTO kine SELECT * FROM replaced")
		_, err := n.scrub(t.Context())
		if f := damage.In(err); f.Scope != damage.Keys || f.Check != damage.Memory {
			t.Errorf("the scrub: %#v", err)
		}
	})
	t.Run("the users", func(t *testing.T) {
		n, edit := written(t, pg, "users")
		edit("UPDATE kineshim_state SET access = NULL" + keepXID)
		if err := n.replica.Check(t.Context(), true); damage.In(err).Scope != damage.Keys {
			t.Errorf("the check: %v", err)
		}
	})
	t.Run("the last row", func(t *testing.T) {
		n, edit := written(t, pg, "last")
		before, err := n.replica.Extent(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		edit("DELETE FROM kine WHERE name = 'last'")
		if _, err := n.replica.Extent(t.Context()); !errors.Is(err, damage.ErrShort) {
			t.Errorf("while the engine runs: %v", err)
		}
		n.stop()
		if after, err := n.replica.Extent(t.Context()); err != nil || after.Row >= before.Row {
			t.Errorf("the extent was %+v, and is %+v, %v", before, after, err)
		}
	})
}

// A load reads no values, so it can't withdraw a finding about one.
func TestRecheck_ReadsValuesWithoutAnEngineOrAPrimary(t *testing.T) {
	ctx, pg := t.Context(), pgtest.New(t)
	n, edit := written(t, pg, "recheck")
	large := make([]byte, 100<<10)
	_, _ = rand.NewChaCha8([32]byte{}).Read(large) // it never fails
	if _, err := n.engine.Put(ctx, new(engine.Call), &pb.PutRequest{Key: []byte("large"), Value: large}); err != nil {
		t.Fatal(err)
	}
	n.stop()
	restarted := newReplicaNode(t, pg, "recheck").replica
	if err := restarted.Recheck(ctx, damage.TableRows, true); err != nil {
		t.Errorf("an intact table: %v", err)
	}
	edit(`
		UPDATE pg_class SET relkind = 'r' WHERE oid = (SELECT reltoastrelid FROM pg_class WHERE relname = 'kine');
		DO $$ BEGIN EXECUTE 'DELETE FROM ' || (SELECT reltoastrelid::regclass FROM pg_class WHERE relname = 'kine'); END $$;
		SELECT 1`)
	if err := restarted.Recheck(ctx, damage.TableRows, true); damage.In(err).Check != damage.TableRows {
		t.Errorf("a lost value: %v", err)
	}
	edit("UPDATE kineshim_state SET lease_clock_ms = lease_clock_ms")
	if err := restarted.Recheck(ctx, damage.TableLoad, true); !damage.IsSymptom(err) {
		t.Errorf("a table that has lost its digests: %v", err)
	}
}

// An older version, or kine, writes rows without digests.
func TestVerdict_NoneForATableThatAnotherProgramWroteLast(t *testing.T) {
	pg := pgtest.New(t)
	for i, takeOver := range []string{
		"UPDATE kineshim_state SET lease_clock_ms = lease_clock_ms",
		"CREATE UNIQUE INDEX kine_name_prev_revision_uindex ON kine (name, prev_revision); SELECT 1",
	} {
		database := fmt.Sprint("foreign", i)
		n, edit := written(t, pg, database)
		n.stop()
		edit(takeOver)
		edit("DELETE FROM kineshim_lease WHERE id = " + fmt.Sprint(testLease+1))
		later := newReplicaNode(t, pg, database)
		if err := later.replica.Check(t.Context(), true); err != nil {
			t.Errorf("%s: %v", takeOver, err)
		}
		later.serve()
		if verifiable, err := later.scrub(t.Context()); !verifiable || err != nil {
			t.Errorf("%s, and served again: verifiable %v, %v", takeOver, verifiable, err)
		}
	}
}
