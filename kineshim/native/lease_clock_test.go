package native

import (
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/kineshim/engine"
	"kineshim/testkit/pgtest"
)

// A stored clock that is behind would extend leases in a failover, and one that is ahead shorten them.
func TestLeaseClock_IsStoredWithWrites(t *testing.T) {
	t.Parallel()
	pg := pgtest.New(t)
	k := openTestEngine(t, pg, "clock")
	conn, err := pgx.Connect(t.Context(), pg.DSN("clock"))
	must(t, err)
	defer conn.Close(t.Context())
	_, err = k.LeaseGrant(t.Context(), new(engine.Call), &pb.LeaseGrantRequest{TTL: 3600})
	must(t, err)
	for range 5 {
		k.pass(k.clock, time.Second)
		before := k.clock.Now().Milliseconds()
		k.put("key", "value", 0)
		var stored int64
		must(t, conn.QueryRow(t.Context(), `SELECT lease_clock_ms FROM kineshim_state`).Scan(&stored))
		if after := k.clock.Now().Milliseconds(); stored < before || stored > after {
			t.Errorf("the stored clock is at %d ms, want %d to %d", stored, before, after)
		}
	}
}
