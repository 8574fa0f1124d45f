package native

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"kineshim/kineshim/engine"
	"kineshim/kineshim/lease"
	"kineshim/kineshim/native/enginetest"
	"kineshim/testkit/pgtest"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// skewedClock is a boot time that the test can advance.
type skewedClock struct{ skew atomic.Int64 }

func (s *skewedClock) bootTime() time.Duration {
	return lease.BootTime() + time.Duration(s.skew.Load())
}

// pass advances a lease clock as if the engine had served for d.
func (s *skewedClock) pass(c *lease.Clock, d time.Duration) {
	c.Confirm() // the engine starts its clock in the background, perhaps not yet
	for ; d > 0; d -= time.Second {
		s.skew.Add(int64(min(d, time.Second)))
		c.Confirm()
	}
}

// leaseEngine is an engine on its own database, with a lease clock that the test can advance.
type leaseEngine struct {
	*Engine
	session engine.Session
	skewedClock
}

func startLeaseEngine(t *testing.T, pg *pgtest.Server, database string) *leaseEngine {
	t.Helper()
	if err := pg.CreateDatabase(database); err != nil {
		t.Fatal(err)
	}
	e := &leaseEngine{session: engine.Session{
		SocketDir: pg.Dir, Port: pgtest.Port, DSN: func(dir string) string { return pg.DSNAt(database, dir) },
	}}
	e.open(t)
	t.Cleanup(func() {
		if err := e.Close(); err != nil {
			t.Error(err)
		}
	})
	return e
}

func (e *leaseEngine) open(t *testing.T) {
	t.Helper()
	opened, err := Open(t.Context(), Config{bootTime: e.bootTime}, e.session)
	if err != nil {
		t.Fatal(err)
	}
	e.Engine = opened
}

// reopen replaces the engine with a new one on the same table.
func (e *leaseEngine) reopen(t *testing.T) {
	t.Helper()
	if err := e.Close(); err != nil {
		t.Fatal(err)
	}
	e.open(t)
}

func (e *leaseEngine) grant(t *testing.T, id, ttl int64) *pb.LeaseGrantResponse {
	t.Helper()
	r, err := e.LeaseGrant(t.Context(), new(engine.Call), &pb.LeaseGrantRequest{ID: id, TTL: ttl})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func (e *leaseEngine) putKey(t *testing.T, key string, id int64) int64 {
	t.Helper()
	r, err := e.Put(t.Context(), new(engine.Call), &pb.PutRequest{Key: []byte(key), Value: []byte("v"), Lease: id})
	if err != nil {
		t.Fatal(err)
	}
	return r.Header.Revision
}

// left returns the remaining keys and their revision.
func (e *leaseEngine) left(t *testing.T) ([]string, int64) {
	t.Helper()
	r, err := e.Range(t.Context(), &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
	if err != nil {
		t.Fatal(err)
	}
	var keys []string
	for _, kv := range r.Kvs {
		keys = append(keys, string(kv.Key))
	}
	return keys, r.Header.Revision
}

func (e *leaseEngine) timeToLive(t *testing.T, id int64) *pb.LeaseTimeToLiveResponse {
	t.Helper()
	r, err := e.LeaseTimeToLive(t.Context(), new(engine.Call), &pb.LeaseTimeToLiveRequest{ID: id, Keys: true})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// keepAlives sends keep-alives on a new stream and returns the TTLs of the responses.
func (e *leaseEngine) keepAlives(t *testing.T, ids ...int64) []int64 {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	s := enginetest.NewLeaseStream(ctx)
	for _, id := range ids {
		s.In <- id
	}
	close(s.In)
	if err := e.LeaseKeepAlive(s); err != nil {
		t.Fatal(err)
	}
	close(s.Out)
	var ttls []int64
	for r := range s.Out {
		if r.ID != ids[len(ttls)] || r.Header.GetRevision() == 0 {
			t.Errorf("answer to %d: %v", ids[len(ttls)], r)
		}
		ttls = append(ttls, r.TTL)
	}
	return ttls
}

func TestEngine_Leases(t *testing.T) {
	pg := pgtest.New(t)
	for name, test := range map[string]func(*testing.T, *leaseEngine){
		"answers_as_etcd":        answersAsEtcd,
		"revoked_as_one":         revokedAsOneRevision,
		"expires_with_its_keys":  expiresWithItsKeys,
		"keeps_its_time":         keepsItsTimeInTheNextEngine,
		"renewal_is_durable":     renewalIsDurable,
		"key_leaves_its_lease":   keyLeavesItsLease,
		"renewal_of_the_expired": renewalOfTheExpiredRevokes,
	} {
		t.Run(name, func(t *testing.T) { test(t, startLeaseEngine(t, pg, name)) })
	}
}

func answersAsEtcd(t *testing.T, e *leaseEngine) {
	if r := e.grant(t, 0, 10); r.ID <= 0 || r.TTL != 10 || r.Header.Revision != 1 {
		t.Errorf("fresh: %v", r)
	}
	if r := e.grant(t, 5, -3); r.ID != 5 || r.TTL != 2 {
		t.Errorf("raised: %v", r)
	}
	grant := func(id, ttl int64) error {
		_, err := e.LeaseGrant(t.Context(), new(engine.Call), &pb.LeaseGrantRequest{ID: id, TTL: ttl})
		return err
	}
	if err := grant(5, 10); !errors.Is(err, rpctypes.ErrGRPCLeaseExist) {
		t.Errorf("grant twice: %v", err)
	}
	if err := grant(6, lease.MaxTTL+1); !errors.Is(err, rpctypes.ErrGRPCLeaseTTLTooLarge) {
		t.Errorf("grant for too long: %v", err)
	}
	_, err := e.LeaseRevoke(t.Context(), new(engine.Call), &pb.LeaseRevokeRequest{ID: 6})
	if !errors.Is(err, rpctypes.ErrGRPCLeaseNotFound) {
		t.Errorf("revoke what is not there: %v", err)
	}
	if r := e.timeToLive(t, 6); r.ID != 6 || r.TTL != -1 || r.GrantedTTL != 0 || r.Header.Revision != 1 {
		t.Errorf("time to live of what is not there: %v", r)
	}
	if ttls := e.keepAlives(t, 6, 5, 6, 5); !slices.Equal(ttls, []int64{0, 2, 0, 2}) {
		t.Errorf("keep-alives: %v", ttls)
	}
	e.grant(t, 7, 3600)
	e.putKey(t, "b", 7)
	e.putKey(t, "a", 7)
	r := e.timeToLive(t, 7)
	if r.TTL < 3590 || r.TTL >= 3600 || r.GrantedTTL != 3600 || r.Header.Revision != 3 {
		t.Errorf("time to live: %v", r)
	}
	if keys := fmt.Sprintf("%s", r.Keys); keys != "[a b]" {
		t.Errorf("its keys: %s", keys)
	}
	all, err := e.LeaseLeases(t.Context(), new(engine.Call), &pb.LeaseLeasesRequest{})
	if err != nil || len(all.Leases) < 2 || all.Leases[len(all.Leases)-1].ID != 7 || all.Header.Revision != 3 {
		t.Errorf("leases: %v, %v", all, err)
	}
}

func revokedAsOneRevision(t *testing.T, e *leaseEngine) {
	e.grant(t, 1, 100)
	for _, key := range []string{"c", "a", "b"} {
		e.putKey(t, key, 1)
	}
	before := e.putKey(t, "d", 0)
	r, err := e.LeaseRevoke(t.Context(), new(engine.Call), &pb.LeaseRevokeRequest{ID: 1})
	if err != nil || r.Header.Revision != before+1 {
		t.Fatalf("revoke: %v, %v", r, err)
	}
	for range 2 {
		if keys, revision := e.left(t); !slices.Equal(keys, []string{"d"}) || revision != before+1 {
			t.Errorf("left: %q at %d", keys, revision)
		}
		if r := e.timeToLive(t, 1); r.TTL != -1 {
			t.Errorf("time to live: %v", r)
		}
		e.reopen(t)
	}
}

func expiresWithItsKeys(t *testing.T, e *leaseEngine) {
	e.grant(t, 1, 100)
	e.grant(t, 2, 200)
	e.putKey(t, "a", 1)
	before := e.putKey(t, "b", 2)
	e.pass(e.clock, 98*time.Second)
	if keys, revision := e.left(t); !slices.Equal(keys, []string{"a", "b"}) || revision != before {
		t.Errorf("left before the time: %q at %d", keys, revision)
	}
	e.pass(e.clock, 3*time.Second)
	for deadline := time.Now().Add(10 * time.Second); e.Keys.Committed() == before && time.Now().Before(deadline); {
		time.Sleep(10 * time.Millisecond)
	}
	if keys, revision := e.left(t); !slices.Equal(keys, []string{"b"}) || revision != before+1 {
		t.Errorf("left after the time: %q at %d", keys, revision)
	}
}

func keepsItsTimeInTheNextEngine(t *testing.T, e *leaseEngine) {
	e.grant(t, 1, 100)
	e.putKey(t, "a", 1)
	e.pass(e.clock, 40*time.Second)
	e.grant(t, 2, 100) // which stores the clock
	e.reopen(t)
	if r := e.timeToLive(t, 1); r.TTL < 55 || r.TTL > 60 || r.GrantedTTL != 100 || fmt.Sprintf("%s", r.Keys) != "[a]" {
		t.Errorf("after 40 s: %v", r)
	}
	if r := e.timeToLive(t, 2); r.TTL < 95 || r.TTL > 100 {
		t.Errorf("the other: %v", r)
	}
}

func renewalIsDurable(t *testing.T, e *leaseEngine) {
	e.grant(t, 1, 100)
	e.pass(e.clock, 90*time.Second)
	ids := slices.Repeat([]int64{1, 9}, 500) // more than may be in progress at a time, and many for one lease in one batch
	if ttls := e.keepAlives(t, ids...); !slices.Equal(ttls, slices.Repeat([]int64{100, 0}, 500)) {
		t.Errorf("keep-alives: %v", ttls)
	}
	e.reopen(t)
	if r := e.timeToLive(t, 1); r.TTL < 95 || r.TTL > 100 {
		t.Errorf("after the renewal: %v", r)
	}
}

func keyLeavesItsLease(t *testing.T, e *leaseEngine) {
	e.grant(t, 1, 100)
	e.grant(t, 2, 100)
	for _, key := range []string{"moved", "freed", "deleted", "kept"} {
		e.putKey(t, key, 1)
	}
	e.putKey(t, "moved", 2)
	e.putKey(t, "freed", 0)
	if _, err := e.DeleteRange(t.Context(), new(engine.Call), &pb.DeleteRangeRequest{Key: []byte("deleted")}); err != nil {
		t.Fatal(err)
	}
	e.reopen(t)
	if r := e.timeToLive(t, 1); fmt.Sprintf("%s", r.Keys) != "[kept]" {
		t.Errorf("keys: %s", r.Keys)
	}
	if _, err := e.LeaseRevoke(t.Context(), new(engine.Call), &pb.LeaseRevokeRequest{ID: 1}); err != nil {
		t.Fatal(err)
	}
	if keys, _ := e.left(t); !slices.Equal(keys, []string{"freed", "moved"}) {
		t.Errorf("left: %q", keys)
	}
}

func renewalOfTheExpiredRevokes(t *testing.T, e *leaseEngine) {
	e.grant(t, 1, 100)
	before := e.putKey(t, "a", 1)
	e.pass(e.clock, 101*time.Second)
	if ttls := e.keepAlives(t, 1); !slices.Equal(ttls, []int64{0}) {
		t.Errorf("keep-alive: %v", ttls)
	}
	if keys, revision := e.left(t); len(keys) != 0 || revision != before+1 {
		t.Errorf("left when the client has read TTL 0: %q at %d", keys, revision)
	}
}
