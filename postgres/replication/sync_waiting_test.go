package replication_test

import (
	"context"
	"errors"
	"strings"
	"syscall"
	"testing"
	"time"

	"kineshim/postgres"
	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/pgsession"
	"kineshim/testkit/testenv"
)

// This is why a waiting commit is never canceled: it becomes visible, and the client gets success
// with a warning.
func TestSyncRep_CanceledWaitBecomesVisible(t *testing.T) {
	ctx := Context(t)
	a := NewNode(t, testenv.Port(t), 1).WithData(ctx)
	a.StartPlain(ctx, "synchronous_standby_names=nobody")
	a.SQL(ctx, `SET synchronous_commit = local; CREATE TABLE t (n int)`)
	commit := a.Background(ctx, `INSERT INTO t VALUES (1)`)
	a.AwaitWaitingCommit(ctx)
	a.SQL(ctx, `SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'`)
	if err := MustReturn(t, ctx, commit); err == nil ||
		!strings.HasPrefix(err.Error(), "done, but: canceling wait for synchronous replication") {
		t.Errorf("the client got %v", err)
	}
	if got := a.Value(ctx, `SELECT count(*) FROM t`); got != "1" {
		t.Errorf("%s rows are visible, want 1", got)
	}
}

// This is why a primary is never shut down in fast mode, which cancels the waits too.
func TestSyncRep_FastShutdownCommitsWaiters(t *testing.T) {
	ctx := Context(t)
	a := NewNode(t, testenv.Port(t), 1).WithData(ctx)
	a.StartPlain(ctx, "synchronous_standby_names=nobody")
	a.SQL(ctx, `SET synchronous_commit = local; CREATE TABLE t (n int)`)
	conn := a.Session(ctx, postgres.Database)
	result := make(chan error, 1)
	go func() { result <- pgsession.Execute(ctx, conn, `INSERT INTO t VALUES (1)`) }()
	a.AwaitWaitingCommit(ctx)
	Check(t, "SIGINT", syscall.Kill(a.Process.Last().PID, syscall.SIGINT))
	err := MustReturn(t, ctx, result)
	if w := pgsession.Warning(conn); !strings.HasPrefix(w, "canceling the wait for synchronous replication") {
		t.Errorf("the client got %v, warning %q", err, w)
	}
	<-a.Exited()
	a.StartPlain(ctx, "synchronous_standby_names=nobody")
	if got := a.Value(ctx, `SELECT count(*) FROM t`); got != "1" {
		t.Errorf("%s rows are visible, want 1", got)
	}
}

func TestStopImmediate_AcknowledgesNothing(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx)
	a.SQL(ctx, `CREATE TABLE t (n int)`)
	FreezeProcess(t, b.Backend(ctx, "walreceiver"))
	var commits []<-chan error
	for range 8 {
		commits = append(commits, a.Background(ctx, `INSERT INTO t VALUES (1)`))
	}
	a.AwaitWaitingCommit(ctx)
	if err := a.StopFast(ctx); !errors.Is(err, postgres.ErrNotStandby) {
		t.Fatalf("fast shutdown of a primary: %v", err)
	}
	Check(t, "stop", a.StopImmediate(ctx))
	for _, c := range commits {
		if err := MustReturn(t, ctx, c); err == nil || strings.Contains(err.Error(), "for synchronous replication") {
			t.Errorf("a client got %v, want an error", err)
		}
	}
	if a.Running() {
		t.Error("running after the stop")
	}
}

// The driver sends a cancel request when a context is done, but kineshim's sessions must not.
func TestSession_ContextDoesNotCancelCommit(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx)
	a.SQL(ctx, `CREATE TABLE t (n int)`)
	thaw := FreezeProcess(t, b.Backend(ctx, "walreceiver"))
	conn := a.Session(ctx, postgres.Database)
	if err := pgsession.Execute(Within(t, 200*time.Millisecond), conn, `INSERT INTO t VALUES (1)`); !errors.Is(err,
		context.DeadlineExceeded) {
		t.Fatalf("insert: %v", err)
	}
	a.AwaitWaitingCommit(ctx)
	// If the driver can send its cancel request, it does so at once.
	look := a.Session(ctx, postgres.Database)
	for end := time.Now().Add(300 * time.Millisecond); time.Now().Before(end); {
		if got := Value(t, ctx, look, `SELECT count(*) FROM t`); got != "0" {
			t.Fatalf("%s rows are visible, want none", got)
		}
	}
	thaw()
	testenv.Until(t, "the row", func() bool { return a.Value(ctx, `SELECT count(*) FROM t`) == "1" })
}

// The crash of any backend stops PostgreSQL. After a restart it shows rows that the standby never got.
func TestCommitEpoch_IsBarrierAfterBackendCrash(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx)
	a.SQL(ctx, `CREATE TABLE t (n int)`)
	sentinel, err := a.OpenSentinel(ctx)
	Check(t, "sentinel", err)
	defer sentinel.Close()
	thaw := FreezeProcess(t, b.Backend(ctx, "walreceiver"))
	victim := a.Session(ctx, "postgres")
	commit := a.Background(ctx, `INSERT INTO t VALUES (1)`)
	a.AwaitWaitingCommit(ctx)
	if got := a.Value(ctx, `SELECT count(*) FROM t`); got != "0" {
		t.Fatalf("%s rows are visible before the crash", got)
	}
	if !sentinel.Alive() || sentinel.Ended() {
		t.Fatal("the sentinel is dead before the crash")
	}

	Check(t, "kill a backend", syscall.Kill(int(victim.PID()), syscall.SIGKILL))
	if err := MustReturn(t, ctx, commit); err == nil {
		t.Error("the commit was acknowledged")
	}
	<-a.Exited()
	select {
	case <-sentinel.Closed():
	case <-ctx.Done():
		t.Error("the sentinel's channel stays open")
	}
	Check(t, "start", a.Start(ctx, nil))
	_, err = a.Freeze(ctx)
	Check(t, "freeze", err)
	timeline, _, err := a.Promote(ctx, 1)
	Check(t, "promote", err)
	Check(t, "slot", a.EnsureSlot(ctx))
	if got := a.Value(ctx, `SELECT count(*) FROM t`); got != "1" {
		t.Errorf("%s rows are visible after the crash, want the one that was never acknowledged", got)
	}

	err = a.CommitEpoch(Within(t, 500*time.Millisecond), 1, "n", timeline)
	if !errors.Is(err, postgres.ErrUnknownOutcome) {
		t.Fatalf("the barrier passed without the standby: %v", err)
	}
	err = a.CommitEpoch(Within(t, 100*time.Millisecond), 1, "n", timeline)
	if !errors.Is(err, postgres.ErrUnknownOutcome) {
		t.Fatalf("the barrier passed without the standby: %v", err)
	}
	const commits = `SELECT count(*) FROM pg_stat_activity WHERE query LIKE 'INSERT INTO kineshim.epoch%'`
	testenv.Until(t, "the commit", func() bool { return a.Value(ctx, commits) != "0" })
	if got := a.Value(ctx, commits); got != "1" {
		t.Errorf("%s commits wait, want 1 for all calls", got)
	}
	thaw()
	Check(t, "epoch", a.CommitEpoch(ctx, 1, "n", timeline))
	testenv.Until(t, "the row on b", func() bool { return b.Value(ctx, `SELECT count(*) FROM t`) == "1" })
}

func TestCommitEpoch_NeverDecreases(t *testing.T) {
	ctx := Context(t)
	a := NewNode(t, testenv.Port(t), 1).WithData(ctx)
	a.StartPrimary(ctx, 7)
	for _, c := range []struct {
		epoch    uint64
		node     string
		timeline uint32
		want     error
	}{
		{7, "n", 2, nil},
		{6, "n", 2, postgres.ErrLaterEpoch},
		{7, "other", 2, postgres.ErrLaterEpoch},
		{7, "n", 1, postgres.ErrLaterEpoch},
		{8, "other", 2, nil},
		{7, "n", 2, postgres.ErrLaterEpoch},
	} {
		if err := a.CommitEpoch(ctx, c.epoch, c.node, c.timeline); !errors.Is(err, c.want) {
			t.Errorf("epoch %d of %s on timeline %d: %v, want %v", c.epoch, c.node, c.timeline, err, c.want)
		}
	}
	if got := a.Value(ctx, `SELECT epoch || ' ' || node || ' ' || timeline FROM kineshim.epoch`); got != "8 other 2" {
		t.Errorf("the row is %q", got)
	}
}
