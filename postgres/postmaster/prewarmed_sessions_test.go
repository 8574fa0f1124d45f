package postmaster_test

import (
	"errors"
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"kineshim/postgres"
	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/postmaster"
	"kineshim/postgres/replication"
	"kineshim/testkit/testenv"
)

// promoteWithPrewarmed promotes a lone node and waits until the sessions for the next steps are
// open.
func promoteWithPrewarmed(t *testing.T) (n *Node, timeline uint32) {
	t.Helper()
	ctx := Context(t)
	n = NewNode(t, testenv.Port(t), 1).WithData(ctx)
	Check(t, "start", n.Start(ctx, nil))
	_, err := n.Freeze(ctx)
	Check(t, "freeze", err)
	timeline, _, err = n.Promote(ctx, 1)
	Check(t, "promote", err)
	open := n.Process.Last().Prewarmed.Await()
	for p, conn := range open {
		if conn == nil {
			t.Fatalf("the session for purpose %d was not opened", p)
		}
	}
	if len(open) != 3 {
		t.Fatalf("%d sessions are open, want 3", len(open))
	}
	return n, timeline
}

// A session that began while PostgreSQL was in recovery commits like any other: not without an
// acknowledgement.
func TestPrewarmed_AreUsedAndCommitSynchronously(t *testing.T) {
	ctx := Context(t)
	n, timeline := promoteWithPrewarmed(t)
	sentinel, err := n.OpenSentinel(ctx)
	Check(t, "sentinel", err)
	defer sentinel.Close()
	if err := n.CommitEpoch(Within(t, 300*time.Millisecond), 1, "n", timeline); !errors.Is(err,
		postgres.ErrUnknownOutcome) {
		t.Errorf("the epoch is committed without an acknowledgement: %v", err)
	}
	n.AwaitWaitingCommit(ctx)
	Check(t, "connect solo", n.ConnectSolo(ctx))
	Check(t, "epoch", n.CommitEpoch(ctx, 1, "n", timeline))
	if left := len(n.Process.Last().Prewarmed.Await()); left != 0 {
		t.Errorf("%d prewarmed sessions were not used", left)
	}
	if got := n.Value(ctx, `SELECT epoch || ' ' || timeline FROM kineshim.epoch`); got != "1 2" {
		t.Errorf("the epoch's row has %q", got)
	}
	if got := n.Value(ctx, `SELECT sync_state || ' ' || state FROM pg_stat_replication`); got != "quorum streaming" {
		t.Errorf("the acknowledger is %q", got)
	}
	if !sentinel.Alive() {
		t.Error("the sentinel is dead")
	}
}

func TestPrewarmed_DeadSessionsAreReplaced(t *testing.T) {
	ctx := Context(t)
	n, timeline := promoteWithPrewarmed(t)
	var sessions []int
	for _, conn := range n.Process.Last().Prewarmed.Await() {
		sessions = append(sessions, int(conn.PID()))
		Check(t, "terminate", syscall.Kill(int(conn.PID()), syscall.SIGTERM))
	}
	testenv.Until(t, "the end of all sessions", func() bool {
		return !slices.ContainsFunc(sessions, func(pid int) bool { return syscall.Kill(pid, 0) == nil })
	})
	sentinel, err := n.OpenSentinel(ctx)
	Check(t, "sentinel", err)
	defer sentinel.Close()
	Check(t, "connect solo", n.ConnectSolo(ctx))
	Check(t, "epoch", n.CommitEpoch(ctx, 1, "n", timeline))
	if !sentinel.Alive() {
		t.Error("the sentinel is dead")
	}
}

func TestPrewarmed_LastUntilPromotion(t *testing.T) {
	ctx := Context(t)
	n := NewNode(t, testenv.Port(t), 1).WithData(ctx)
	Check(t, "start", n.Start(ctx, nil))
	prewarm := func() (epochSession uint32) {
		n.Prewarm()
		open := n.Process.Last().Prewarmed.Await()
		for p, conn := range open {
			if conn == nil || p == postmaster.ForSolo {
				t.Fatalf("the session for purpose %d is %v", p, conn)
			}
		}
		return open[postmaster.ForEpoch].PID()
	}
	first := prewarm()
	if again := prewarm(); again != first {
		t.Errorf("session %d was replaced by %d", first, again)
	}
	n.Value(ctx, fmt.Sprintf(`SELECT pg_terminate_backend(%d, 60000)`, first))
	second := prewarm()
	if second == first {
		t.Error("the session that has ended was kept")
	}
	_, err := n.Freeze(ctx)
	Check(t, "freeze", err)
	timeline, _, err := n.Promote(ctx, 1)
	Check(t, "promote", err)
	if err := n.CommitEpoch(Within(t, 300*time.Millisecond), 1, "n", timeline); !errors.Is(err,
		postgres.ErrUnknownOutcome) {
		t.Errorf("the epoch is committed without an acknowledgement: %v", err)
	}
	n.AwaitWaitingCommit(ctx)
	if got := n.Value(ctx, `SELECT pid FROM pg_stat_activity WHERE wait_event = 'SyncRep'`); got != fmt.Sprint(second) {
		t.Errorf("the epoch is committed in session %s, not in %d", got, second)
	}
}

// An unused session must not be mistaken for an acknowledger, or take up a connection, forever.
func TestPrewarmed_UnusedAreClosed(t *testing.T) {
	ctx := Context(t)
	n, _ := promoteWithPrewarmed(t)
	conn := n.Session(ctx, "postgres")
	clients := func() string { return Value(t, ctx, conn, `SELECT count(*) FROM pg_stat_replication`) }
	if got := clients(); got != "1" {
		t.Fatalf("%s replication clients", got)
	}
	began := time.Now()
	testenv.Until(t, "the end of the connection", func() bool { return clients() == "0" })
	if took := time.Since(began); took > replication.PrewarmedTTL+5*time.Second {
		t.Errorf("it took %v", took)
	}
}
