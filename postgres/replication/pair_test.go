package replication_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/postgres"
	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/pgsession"
	"kineshim/testkit/testenv"
)

func TestFailover_KeepsAcknowledgedRows(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx)
	a.SQL(ctx, `CREATE TABLE t (n int); INSERT INTO t SELECT generate_series(1, 1000)`)
	Check(t, "stop a", a.StopImmediate(ctx))
	began := time.Now()
	lsn, err := b.Freeze(ctx)
	Check(t, "freeze", err)
	frozen := time.Since(began)
	timeline, at, err := b.Promote(ctx, 2)
	// A walreceiver may have been started with the old settings. It can't connect anymore and
	// changes nothing. The test waits for its end, as the agent does.
	for i := 0; i < 3 && errors.Is(err, postgres.ErrNotFrozen); i++ {
		again, freezeErr := b.Freeze(ctx)
		Check(t, "freeze again", freezeErr)
		if again != lsn {
			t.Errorf("WAL moved from %v to %v while frozen", lsn, again)
		}
		timeline, at, err = b.Promote(ctx, 2)
	}
	Check(t, "promote", err)
	promoted := time.Since(began)
	Check(t, "solo", b.ConnectSolo(ctx))
	Check(t, "epoch", b.CommitEpoch(ctx, 2, "b", timeline))
	t.Logf("freeze %v, promote %v, epoch %v; frozen at %v, switched at %v", frozen, promoted, time.Since(began), lsn, at)
	if timeline != 3 {
		t.Errorf("timeline %d, want 3", timeline)
	}
	if got := b.Value(ctx, `SELECT count(*) FROM t`); got != "1000" {
		t.Errorf("%s rows, want 1000", got)
	}
}

// ledger records the rows that writers have written.
type ledger struct {
	next  atomic.Int64
	mu    sync.Mutex
	acked []int64
}

func (l *ledger) ack(n int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.acked = append(l.acked, n)
}

func (l *ledger) rows() []int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return append([]int64(nil), l.acked...)
}

// writers insert rows into the node until it fails. The returned function waits for them.
func (l *ledger) writers(ctx context.Context, n *Node, count int) (wait func()) {
	var wg sync.WaitGroup
	for range count {
		conn := n.Session(ctx, postgres.Database)
		wg.Go(func() {
			for {
				row := l.next.Add(1)
				err := pgsession.Execute(ctx, conn, fmt.Sprintf(`INSERT INTO t VALUES (%d)`, row))
				if err != nil || pgsession.Warning(conn) != "" {
					return
				}
				l.ack(row)
			}
		})
	}
	return wg.Wait
}

// rejoin makes an old primary a standby again in the cheapest way that works, and returns which.
func rejoin(ctx context.Context, n *Node) string {
	n.T.Helper()
	Check(n.T, "start", n.Start(ctx, nil))
	err := n.CheckUpstream(ctx)
	if err == nil {
		Check(n.T, "follow", n.Follow(ctx))
		return "follow"
	}
	if !errors.Is(err, postgres.ErrDiverged) {
		n.T.Fatalf("check upstream: %v", err)
	}
	Check(n.T, "stop", n.StopFast(ctx))
	how := "rewind"
	if err := n.Rewind(ctx, nil); err != nil {
		n.T.Logf("rewind: %v", err)
		how = "clone"
		Check(n.T, "clone", n.Clone(ctx, "", nil))
	}
	Check(n.T, "start", n.Start(ctx, nil))
	Check(n.T, "follow", n.Follow(ctx))
	return how
}

func TestFailover_RepeatedLosesNothing(t *testing.T) {
	ctx := Context(t)
	primary, standby := Pair(t, ctx)
	primary.SQL(ctx, `CREATE TABLE t (n bigint PRIMARY KEY)`)
	var written ledger
	for round := range 4 {
		wait := written.writers(ctx, primary, 4)
		enough := len(written.rows()) + 200
		testenv.Until(t, "acknowledged rows", func() bool { return len(written.rows()) >= enough })
		if round%2 == 0 {
			Check(t, "stop", primary.StopImmediate(ctx))
		} else {
			Check(t, "kill", syscall.Kill(primary.Process.Last().PID, syscall.SIGKILL))
		}
		wait()
		standby.MakePrimary(ctx, uint64(round+2))
		primary, standby = standby, primary
		how := rejoin(ctx, standby)
		Check(t, "disconnect solo", primary.DisconnectSolo(ctx))
		_, err := primary.ProveSync(ctx)
		Check(t, "prove synchronous", err)
		if how == "clone" {
			t.Error("it took a clone")
		}
		t.Logf("round %d: %d rows acknowledged, rejoined by %s", round, len(written.rows()), how)
		for _, n := range []*Node{primary, standby} {
			holds(ctx, n, written.rows())
		}
	}
}

// holds waits until a node has as many rows as were acknowledged, and checks for each of them.
func holds(ctx context.Context, n *Node, rows []int64) {
	n.T.Helper()
	conn := n.Session(ctx, postgres.Database)
	testenv.Until(n.T, "the rows", func() bool {
		count, err := strconv.Atoi(Value(n.T, ctx, conn, `SELECT count(*) FROM t`))
		Check(n.T, "count", err)
		return count >= len(rows)
	})
	var have []int64
	_, err := pgsession.QueryJSON(ctx, conn, `SELECT json_agg(n) FROM t`, &have)
	Check(n.T, "rows", err)
	there := make(map[int64]bool, len(have))
	for _, r := range have {
		there[r] = true
	}
	for _, r := range rows {
		if !there[r] {
			n.T.Fatalf("row %d was acknowledged and is not there", r)
		}
	}
}

func TestAwaitStandby_WaitsForFlush(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx)
	a.SQL(ctx, `CREATE TABLE t (n int)`)
	thaw := FreezeProcess(t, b.Backend(ctx, "walreceiver"))
	a.SQL(ctx, `SET synchronous_commit = local; INSERT INTO t SELECT generate_series(1, 1000)`)
	if at, err := a.AwaitStandby(Within(t, 200*time.Millisecond)); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("at %v: %v, though the standby receives nothing", at, err)
	}
	thaw()
	at, err := a.AwaitStandby(ctx)
	Check(t, "await standby", err)
	if have, err := b.Freeze(ctx); err != nil || have < at {
		t.Errorf("the standby has %v of %v (%v)", have, at, err)
	}
	if _, err := b.AwaitStandby(ctx); !errors.Is(err, postgres.ErrNotPrimary) {
		t.Errorf("on a standby: %v", err)
	}
	Check(t, "connect solo", a.ConnectSolo(ctx))
	if _, err := a.AwaitStandby(ctx); !errors.Is(err, postgres.ErrSoloConnected) {
		t.Errorf("while kineshim acknowledges by itself: %v", err)
	}
}

// The order of a switchover: writes stop, the standby has everything, and the old primary is
// stopped while the standby freezes. Whatever PostgreSQL writes by itself, the old primary can
// follow as it is.
func TestSwitchover_NeedsNoRewind(t *testing.T) {
	ctx := Context(t)
	primary, standby := Pair(t, ctx)
	primary.SQL(ctx, `CREATE TABLE t (n bigint PRIMARY KEY)`)
	var written ledger
	for round := range 4 {
		writing, stop := context.WithCancel(ctx)
		wait := written.writers(writing, primary, 4)
		enough := len(written.rows()) + 200
		testenv.Until(t, "acknowledged rows", func() bool { return len(written.rows()) >= enough })
		stop()
		wait()
		// Its own checkpoint, a second after its promotion, must not come between the next steps.
		testenv.Until(t, "the checkpoint after the promotion", func() bool {
			return primary.Value(ctx,
				`SELECT (timeline_id = ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::int)::text `+
					`FROM pg_control_checkpoint()`) == "true"
		})
		Check(
			t,
			"checkpoint",
			primary.Process.WithSession(ctx,
				func(conn *pgconn.PgConn) error { return pgsession.Execute(ctx, conn, `CHECKPOINT`) }),
		)
		_, err := primary.AwaitStandby(ctx)
		Check(t, "await standby", err)
		var stopped sync.WaitGroup
		stopped.Go(func() {
			if err := primary.StopImmediate(ctx); err != nil {
				t.Errorf("stop: %v", err)
			}
		})
		standby.MakePrimary(ctx, uint64(round+2))
		stopped.Wait()
		primary, standby = standby, primary
		if how := rejoin(ctx, standby); how != "follow" {
			t.Errorf("round %d: it took a %s", round, how)
		}
		Check(t, "disconnect solo", primary.DisconnectSolo(ctx))
		_, err = primary.ProveSync(ctx)
		Check(t, "prove synchronous", err)
		for _, n := range []*Node{primary, standby} {
			holds(ctx, n, written.rows())
		}
	}
}
