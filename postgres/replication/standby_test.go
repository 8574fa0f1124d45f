package replication_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"kineshim/internal/record"
	"kineshim/postgres"
	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/replication"
	"kineshim/testkit/testenv"
)

// write keeps writing to the node until the returned function is called, which waits for the end.
func write(ctx context.Context, n *Node) (stop func()) {
	n.T.Helper()
	conn := n.Session(ctx, postgres.Database)
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for ctx.Err() == nil {
			pgsession.Execute(ctx, conn, `SET synchronous_commit = local; INSERT INTO t SELECT generate_series(1, 100)`)
		}
	}()
	stop = func() { cancel(); <-done }
	n.T.Cleanup(stop)
	return stop
}

func flushedBeyond(ctx context.Context, n *Node, lsn record.LSN) {
	n.T.Helper()
	testenv.Until(n.T, "more WAL", func() bool { return n.MustObserve(ctx).FlushLSN > lsn })
}

func TestFreeze_StopsReceivingWAL(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx)
	a.SQL(ctx, `CREATE TABLE t (n int)`)
	write(ctx, a)
	// Freeze it at different moments: while it streams, while it connects, and right after Follow.
	for i := range 8 {
		Check(t, "follow", b.Follow(ctx))
		if i%2 == 0 {
			b.AwaitStreaming(ctx)
		} else {
			time.Sleep(time.Duration(i) * 5 * time.Millisecond)
		}
		at, err := b.Freeze(ctx)
		Check(t, "freeze", err)
		// Any further walreceiver would start within its retry interval.
		for end := time.Now().Add(600 * time.Millisecond); time.Now().Before(end); {
			o := b.MustObserve(ctx)
			if have := max(o.ReceiveLSN, o.ReplayLSN); have > at {
				t.Fatalf("round %d: frozen at %v, but has %v", i, at, have)
			}
			if o.WalReceiver.Status == "streaming" {
				t.Fatalf("round %d: it streams", i)
			}
		}
		flushedBeyond(ctx, a, at+64<<10)
	}
	at, err := b.Freeze(ctx)
	Check(t, "freeze again", err)
	_, switched, err := b.Promote(ctx, 2)
	Check(t, "promote", err)
	if switched > at {
		t.Errorf("switched at %v, beyond the freeze at %v", switched, at)
	}
}

func TestFreeze_TerminatesStoppedWalreceiver(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx)
	a.SQL(ctx, `CREATE TABLE t (n int)`)
	FreezeProcess(t, b.Backend(ctx, "walreceiver"))
	began := time.Now()
	at, err := b.Freeze(ctx)
	Check(t, "freeze", err)
	if took := time.Since(began); took > 3*time.Second {
		t.Errorf("it took %v", took)
	}
	write(ctx, a)
	flushedBeyond(ctx, a, at+64<<10)
	if o := b.MustObserve(ctx); max(o.ReceiveLSN, o.ReplayLSN) != at || o.WalReceiver.PID != 0 {
		t.Errorf("frozen at %v, then %+v", at, o)
	}
}

func TestFreeze_WhenPrimaryIsDown(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx)
	a.SQL(ctx, `CREATE TABLE t (n int)`)
	lsn, err := a.ProveSync(ctx)
	Check(t, "prove synchronous", err)
	Check(t, "stop a", a.StopImmediate(ctx))
	began := time.Now()
	at, err := b.Freeze(ctx)
	Check(t, "freeze", err)
	if took := time.Since(began); at < lsn || took > replication.FreezeTimeout {
		t.Errorf("frozen at %v after %v, want at least %v within %v", at, took, lsn, replication.FreezeTimeout)
	}
}

func TestPromote_BeginsTimeline(t *testing.T) {
	ctx := Context(t)
	a := NewNode(t, testenv.Port(t), 1).WithData(ctx)
	for i, want := range []uint32{2, 3} {
		epoch := uint64(i + 1)
		Check(t, "start", a.Start(ctx, nil))
		at, err := a.Freeze(ctx)
		Check(t, "freeze", err)
		timeline, switched, err := a.Promote(ctx, epoch)
		Check(t, "promote", err)
		if timeline != want || switched > at || switched == 0 {
			t.Errorf("timeline %d at %v, want %d, not beyond %v", timeline, switched, want, at)
		}
		if o := a.MustObserve(ctx); o.Timeline != want || o.InRecovery || o.FlushLSN == 0 {
			t.Errorf("observed %+v", o)
		}
		if _, _, err := a.Promote(ctx, epoch); !errors.Is(err, postgres.ErrNotStandby) {
			t.Errorf("promoting a primary: %v", err)
		}
		if _, err := a.Freeze(ctx); !errors.Is(err, postgres.ErrNotStandby) {
			t.Errorf("freezing a primary: %v", err)
		}
		d, err := a.Inspect(ctx)
		Check(t, "inspect", err)
		if p := (postgres.Promotion{
			Epoch: epoch, FromTimeline: want - 1, Timeline: want, SwitchLSN: switched,
		}); d.Promotion != p ||
			d.Timeline != want {
			t.Errorf("on the disk: %+v, want %+v", d, p)
		}
		Check(t, "stop", a.StopImmediate(ctx))
	}
}

func TestPromote_RequiresFreeze(t *testing.T) {
	ctx := Context(t)
	_, b := Pair(t, ctx)
	if _, _, err := b.Promote(ctx, 2); !errors.Is(err, postgres.ErrNotFrozen) {
		t.Errorf("promote: %v", err)
	}
	d, err := b.Inspect(ctx)
	Check(t, "inspect", err)
	if d.Promotion.Epoch != 0 {
		t.Errorf("a promotion is marked: %+v", d.Promotion)
	}
}

// If kineshim dies before it records a promotion, the marker still shows what happened.
func TestFollow_ClearsUnfinishedPromotion(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx)
	Check(t, "marker", b.Dir.WriteMarker(b.Dir.PromotionMarkerPath(), postgres.Promotion{Epoch: 9, FromTimeline: 2}))
	d, err := b.Inspect(ctx)
	Check(t, "inspect", err)
	if d.Promotion.Epoch != 9 || d.Promotion.Timeline != 0 || d.Timeline != 2 {
		t.Errorf("%+v", d)
	}
	Check(t, "follow", b.Follow(ctx))
	d, err = b.Inspect(ctx)
	Check(t, "inspect", err)
	if d.Promotion.Epoch != 0 {
		t.Errorf("the marker outlives Follow: %+v", d.Promotion)
	}
	if err := a.Follow(ctx); !errors.Is(err, postgres.ErrNotStandby) {
		t.Errorf("follow on a primary: %v", err)
	}
}

func TestEnsureSlot_RecreatesLostSlot(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx, func(c *postgres.Config) {
		c.SlotKeep, c.Settings = "16MB", map[string]string{
			"wal_keep_size": "0", "max_wal_size": "32MB", "min_wal_size": "32MB",
		}
	})
	a.SQL(ctx, `CREATE TABLE t (n int)`)
	Check(t, "stop b", b.StopFast(ctx))
	Check(t, "solo", a.ConnectSolo(ctx))
	lost := func() bool {
		o, err := a.Observe(ctx)
		Check(t, "observe", err)
		return o.SlotLost
	}
	if lost() {
		t.Fatal("lost before")
	}
	testenv.Until(t, "a lost slot", func() bool {
		a.SQL(ctx, `INSERT INTO t VALUES (1)`)
		a.SQL(ctx, `SELECT pg_switch_wal()`)
		a.SQL(ctx, `CHECKPOINT`)
		return lost()
	})
	Check(t, "ensure slot", a.EnsureSlot(ctx))
	Check(t, "ensure slot again", a.EnsureSlot(ctx))
	if lost() {
		t.Error("lost after it was replaced")
	}
	Check(t, "start b", b.Start(ctx, nil))
	if err := b.CheckUpstream(ctx); !errors.Is(err, postgres.ErrWALRemoved) {
		t.Errorf("check upstream: %v", err)
	}
	Check(t, "stop b", b.StopImmediate(ctx))
	Check(t, "clone", b.Clone(ctx, "", nil))
	Check(t, "start b", b.Start(ctx, nil))
	Check(t, "check upstream", b.CheckUpstream(ctx))
	Check(t, "follow", b.Follow(ctx))
	Check(t, "disconnect solo", a.DisconnectSolo(ctx))
	_, err := a.ProveSync(ctx)
	Check(t, "prove synchronous", err)

	// A standby keeps no slot, which would keep WAL forever. An active one is dropped when it
	// follows.
	Check(t, "stop b", b.StopFast(ctx))
	Check(t, "stop a", a.StopImmediate(ctx))
	Check(t, "start a", a.Start(ctx, nil))
	if got := a.Value(ctx, `SELECT count(*) FROM pg_replication_slots`); got != "0" {
		t.Errorf("%s slots on a standby", got)
	}
}

func TestFollow_DropsActiveSlotOfFormerPrimary(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx)
	Check(t, "stop a", a.StopImmediate(ctx))
	Check(t, "start a", a.Start(ctx, nil))
	// b was faster than the end of a's start.
	a.SQL(ctx,
		`SELECT pg_create_physical_replication_slot('`+postgres.StandbyName+`', true) WHERE NOT EXISTS (SELECT `+
			`FROM pg_replication_slots)`)
	slots := func(condition string) string {
		return a.Value(ctx, `SELECT count(*) FROM pg_replication_slots WHERE `+condition)
	}
	testenv.Until(t, "b's connection to a", func() bool { return slots(`active`) == "1" })
	Check(t, "follow", a.Follow(ctx))
	if n := slots(`true`); n != "0" {
		t.Errorf("%s slots are left", n)
	}
	b.MakePrimary(ctx, 2)
	a.AwaitStreaming(ctx)
}
