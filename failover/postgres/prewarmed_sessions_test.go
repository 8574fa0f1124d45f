package postgres

import (
	"errors"
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"
)

// promoteWithPrewarmed promotes a lone node and waits until the sessions for the next steps are
// open.
func promoteWithPrewarmed(t *testing.T) (n *node, timeline uint32) {
	t.Helper()
	ctx := testContext(t)
	n = newNode(t, freePort(t), 1).withData(ctx)
	check(t, "start", n.Start(ctx, nil))
	_, err := n.Freeze(ctx)
	check(t, "freeze", err)
	timeline, _, err = n.Promote(ctx, 1)
	check(t, "promote", err)
	a := &n.child.Load().prewarmed
	a.mu.Lock()
	defer a.mu.Unlock()
	for p, s := range a.open {
		<-s.done
		if s.conn == nil {
			t.Fatalf("the session for purpose %d was not opened", p)
		}
	}
	if len(a.open) != 3 {
		t.Fatalf("%d sessions are open, want 3", len(a.open))
	}
	return n, timeline
}

// left returns how many of them have not been taken.
func (n *node) left() int {
	a := &n.child.Load().prewarmed
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.open)
}

// A session that began while PostgreSQL was in recovery commits like any other: not without an
// acknowledgement.
func TestPrewarmedSessionsAreUsedAndTheirCommitsWait(t *testing.T) {
	ctx := testContext(t)
	n, timeline := promoteWithPrewarmed(t)
	sentinel, err := n.OpenSentinel(ctx)
	check(t, "sentinel", err)
	defer sentinel.Close()
	if err := n.CommitEpoch(within(t, 300*time.Millisecond), 1, "n", timeline); !errors.Is(err, ErrUnknownOutcome) {
		t.Errorf("the epoch is committed without an acknowledgement: %v", err)
	}
	n.waitsForStandby(ctx)
	check(t, "connect solo", n.ConnectSolo(ctx))
	check(t, "epoch", n.CommitEpoch(ctx, 1, "n", timeline))
	if left := n.left(); left != 0 {
		t.Errorf("%d sessions were opened in vain", left)
	}
	if got := n.value(ctx, `SELECT epoch || ' ' || timeline FROM kineshim.epoch`); got != "1 2" {
		t.Errorf("the epoch's row has %q", got)
	}
	if got := n.value(ctx, `SELECT sync_state || ' ' || state FROM pg_stat_replication`); got != "quorum streaming" {
		t.Errorf("the acknowledger is %q", got)
	}
	if !sentinel.Alive() {
		t.Error("the sentinel is dead")
	}
}

func TestSessionsFromBeforeThePromotionAreNotMissedWhenTheyAreDead(t *testing.T) {
	ctx := testContext(t)
	n, timeline := promoteWithPrewarmed(t)
	began := n.child.Load()
	var sessions []int
	_, err := queryJSON(ctx, n.session(ctx, "postgres"), `SELECT json_agg(pid) FROM pg_stat_activity WHERE backend_type IN ('client backend', 'walsender')`, &sessions)
	check(t, "list the sessions", err)
	check(t, "crash", syscall.Kill(n.backend(ctx, "walwriter"), syscall.SIGKILL))
	eventually(t, ctx, "the end of all sessions", func() bool {
		return !slices.ContainsFunc(sessions, func(pid int) bool { return syscall.Kill(pid, 0) == nil })
	})
	sentinel, err := n.OpenSentinel(ctx) // it waits until PostgreSQL has restarted
	check(t, "sentinel", err)
	defer sentinel.Close()
	check(t, "connect solo", n.ConnectSolo(ctx))
	check(t, "epoch", n.CommitEpoch(ctx, 1, "n", timeline))
	if n.child.Load() != began || !sentinel.Alive() {
		t.Error("PostgreSQL has not restarted within its postmaster, or the sentinel is from its earlier life")
	}
}

func TestStandbyKeepsPrewarmedSessionsUntilItIsPromoted(t *testing.T) {
	ctx := testContext(t)
	n := newNode(t, freePort(t), 1).withData(ctx)
	check(t, "start", n.Start(ctx, nil))
	prewarm := func() (epochSession uint32) {
		n.Prewarm()
		a := &n.child.Load().prewarmed
		a.mu.Lock()
		defer a.mu.Unlock()
		for p, s := range a.open {
			if <-s.done; s.conn == nil || p == forSolo {
				t.Fatalf("the session for purpose %d is %v", p, s.conn)
			}
		}
		return a.open[forEpoch].conn.PID()
	}
	first := prewarm()
	if again := prewarm(); again != first {
		t.Errorf("session %d was replaced by %d", first, again)
	}
	n.value(ctx, fmt.Sprintf(`SELECT pg_terminate_backend(%d, 60000)`, first))
	second := prewarm()
	if second == first {
		t.Error("the session that has ended was kept")
	}
	_, err := n.Freeze(ctx)
	check(t, "freeze", err)
	timeline, _, err := n.Promote(ctx, 1)
	check(t, "promote", err)
	if err := n.CommitEpoch(within(t, 300*time.Millisecond), 1, "n", timeline); !errors.Is(err, ErrUnknownOutcome) {
		t.Errorf("the epoch is committed without an acknowledgement: %v", err)
	}
	n.waitsForStandby(ctx)
	if got := n.value(ctx, `SELECT pid FROM pg_stat_activity WHERE wait_event = 'SyncRep'`); got != fmt.Sprint(second) {
		t.Errorf("the epoch is committed in session %s, not in %d", got, second)
	}
}

// An unused session must not be mistaken for an acknowledger, or take up a connection, for ever.
func TestUnusedPrewarmedSessionsAreClosed(t *testing.T) {
	ctx := testContext(t)
	n, _ := promoteWithPrewarmed(t)
	conn := n.session(ctx, "postgres")
	clients := func() string { return value(t, ctx, conn, `SELECT count(*) FROM pg_stat_replication`) }
	if got := clients(); got != "1" {
		t.Fatalf("%s replication clients", got)
	}
	began := time.Now()
	eventually(t, ctx, "the end of the connection", func() bool { return clients() == "0" })
	if took := time.Since(began); took > keepPrewarmedFor+5*time.Second {
		t.Errorf("it took %v", took)
	}
}
