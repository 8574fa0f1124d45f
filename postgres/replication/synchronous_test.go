package replication_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"kineshim/postgres"
	. "kineshim/postgres/pgfixture"
	"kineshim/testkit/testenv"
)

// This is why a reload must not change synchronous_standby_names: the view shows the new state at
// once, but commits don't wait until the checkpointer has handled the reload.
func TestSyncRep_ReloadIsDelayedByCheckpointer(t *testing.T) {
	ctx := Context(t)
	portA, portB := testenv.Port(t), testenv.Port(t)
	a, b := NewNode(t, portA, portB).WithData(ctx), NewNode(t, portB, portA)
	a.StartPlain(ctx)
	a.SQL(ctx, `CREATE TABLE t (n int)`)
	Check(t, "slot", a.EnsureSlot(ctx))
	Check(t, "clone", b.Clone(ctx, "", nil))
	Check(t, "start b", b.Start(ctx, nil))
	Check(t, "follow", b.Follow(ctx))
	b.AwaitStreaming(ctx)

	FreezeProcess(t, a.Backend(ctx, "checkpointer"))
	a.SQL(ctx, `ALTER SYSTEM SET synchronous_standby_names = '`+postgres.StandbyName+`'`)
	a.SQL(ctx, `SELECT pg_reload_conf()`)
	conn := a.Session(ctx, "postgres")
	testenv.Until(t, "sync in the view", func() bool {
		return Value(t, ctx, conn, `SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'sync'`) == "1"
	})
	if got := a.Value(ctx, `SHOW synchronous_standby_names`); got != postgres.StandbyName {
		t.Fatalf("a new session has synchronous_standby_names %q", got)
	}
	FreezeProcess(t, b.Backend(ctx, "walreceiver"))
	if err := MustReturn(t, Within(t, 10*time.Second), a.Background(ctx, `INSERT INTO t VALUES (1)`)); err != nil {
		t.Fatalf("the commit did not pass: %v; PostgreSQL has changed and now waits at once", err)
	}
}

func TestDisconnectSolo_TakesEffectImmediately(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx)
	a.SQL(ctx, `CREATE TABLE t (n int)`)
	Check(t, "connect solo", a.ConnectSolo(ctx))
	FreezeProcess(t, a.Backend(ctx, "checkpointer"))
	thaw := FreezeProcess(t, b.Backend(ctx, "walreceiver"))
	a.SQL(ctx, `INSERT INTO t VALUES (1)`)
	if _, err := a.ProveSync(ctx); !errors.Is(err, postgres.ErrSoloConnected) {
		t.Fatalf("synchronous commit proved while solo: %v", err)
	}

	// It fails too while there is any such client, kineshim's or not.
	stray, err := a.OpenAcknowledger(ctx)
	Check(t, "stray acker", err)
	a.CloseSolo()
	if _, err := a.ProveSync(ctx); !errors.Is(err, postgres.ErrSoloConnected) {
		t.Fatalf("synchronous commit proved beside a stray acknowledger: %v", err)
	}
	stray.Disconnect()
	Check(t, "connect solo", a.ConnectSolo(ctx))

	lost := a.SoloLost()
	Check(t, "disconnect solo", a.DisconnectSolo(ctx))
	select {
	case <-lost:
	default:
		t.Error("SoloLost is open after DisconnectSolo")
	}
	if a.SoloConnected() {
		t.Error("SoloConnected after DisconnectSolo")
	}
	commit := a.Background(ctx, `INSERT INTO t VALUES (2)`)
	MustWait(t, commit, 500*time.Millisecond)
	if lsn, err := a.ProveSync(Within(t, 300*time.Millisecond)); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("synchronous commit proved at %v without the standby: %v", lsn, err)
	}
	MustWait(t, commit, 0)
	if got := a.Value(ctx, `SELECT count(*) FROM t`); got != "1" {
		t.Errorf("%s rows are visible, want 1", got)
	}

	thaw()
	lsn, err := a.ProveSync(ctx)
	Check(t, "prove synchronous again", err)
	Check(t, "commit", MustReturn(t, ctx, commit))
	b.AwaitReplayed(ctx, lsn)
	testenv.Until(t, "rows on b", func() bool { return b.Value(ctx, `SELECT count(*) FROM t`) == "2" })
}

func TestConnectSolo_ReleasesWaitingCommits(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx)
	a.SQL(ctx, `CREATE TABLE t (n int)`)
	Check(t, "stop b", b.StopImmediate(ctx))
	for range 3 {
		commit := a.Background(ctx, `INSERT INTO t VALUES (1)`)
		a.AwaitWaitingCommit(ctx)
		Check(t, "connect solo", a.ConnectSolo(ctx))
		Check(t, "commit", MustReturn(t, ctx, commit))
		Check(t, "disconnect solo", a.DisconnectSolo(ctx))
	}
	if got := a.Value(ctx, `SELECT count(*) FROM t`); got != "3" {
		t.Errorf("%s rows, want 3", got)
	}
}

func TestProveSync_DetectsUnsafeSettings(t *testing.T) {
	ctx := Context(t)
	a, _ := Pair(t, ctx)
	for _, whose := range []string{"ROLE kine", "ROLE ALL", "DATABASE kubernetes", "ROLE kineshim IN DATABASE postgres"} {
		a.SQL(ctx, `ALTER `+whose+` SET synchronous_commit = off`)
		if _, err := a.ProveSync(ctx); !errors.Is(err, postgres.ErrUnsafeSettings) {
			t.Errorf("%s: prove synchronous: %v", whose, err)
		}
		if err := a.CommitEpoch(ctx, 1, "n", 2); !errors.Is(err, postgres.ErrUnsafeSettings) {
			t.Errorf("%s: commit epoch: %v", whose, err)
		}
		a.SQL(ctx, `ALTER `+whose+` RESET synchronous_commit`)
	}
	_, err := a.ProveSync(ctx)
	Check(t, "prove synchronous", err)
}

// An application may weaken its own commits, but that must not keep the cluster from serving.
func TestProveSync_IgnoresApplicationSettings(t *testing.T) {
	ctx := Context(t)
	a, _ := Pair(t, ctx)
	shop := postgres.Application{Database: "shop", User: "shop", Connections: 1}
	Check(t, "ensure", a.EnsureApplication(ctx, shop, "correct horse"))
	a.SQL(ctx,
		`SET ROLE shop; ALTER ROLE shop SET synchronous_commit = off; ALTER DATABASE shop SET synchronous_commit = local`)
	if _, err := a.ProveSync(ctx); err != nil {
		t.Errorf("prove synchronous: %v", err)
	}
	if err := a.CommitEpoch(ctx, 1, "n", 2); err != nil {
		t.Errorf("commit epoch: %v", err)
	}
}

func TestSyncRep_AlterSystemCannotDisable(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx)
	a.SQL(ctx, `CREATE TABLE t (n int)`)
	Check(t, "stop b", b.StopImmediate(ctx))
	// ALTER SYSTEM itself commits nothing, so it need not wait.
	for _, name := range []string{
		"synchronous_standby_names", "synchronous_commit", "fsync", "port", "recovery_min_apply_delay",
		"max_standby_streaming_delay",
	} {
		v := map[string]string{
			"synchronous_commit": "off", "fsync": "off", "port": "1", "recovery_min_apply_delay": "1h",
			"max_standby_streaming_delay": "1h",
		}[name]
		a.SQL(ctx, `ALTER SYSTEM SET `+name+` = '`+v+`'`)
	}
	a.SQL(ctx, `SELECT pg_reload_conf()`)
	if got := a.Value(ctx, `SHOW synchronous_standby_names`); got != postgres.SynchronousStandbyNames {
		t.Errorf("synchronous_standby_names is %q after a reload", got)
	}
	MustWait(t, a.Background(ctx, `INSERT INTO t VALUES (1)`), 300*time.Millisecond)

	// Nor does it after a restart.
	Check(t, "stop a", a.StopImmediate(ctx))
	Check(t, "start a", a.Start(ctx, nil))
	o := a.MustObserve(ctx)
	if o.SyncNames != postgres.SynchronousStandbyNames || o.SynchronousCommit != "on" {
		t.Errorf("after a restart: %q, %q", o.SyncNames, o.SynchronousCommit)
	}
	if got := a.Value(ctx, `SHOW max_standby_streaming_delay`); got != "250ms" {
		t.Errorf("max_standby_streaming_delay is %s", got)
	}
}
