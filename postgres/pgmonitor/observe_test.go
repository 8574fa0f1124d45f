package pgmonitor_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/postgres"
	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/pgsession"
	"kineshim/testkit/testenv"
)

// If a primary is given more connections, its standby receives everything but replays nothing until
// it restarts.
func TestObserve_ReportsSettingTooSmallUntilRestart(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx)
	Check(t, "stop a", a.StopImmediate(ctx))
	a.Config.Settings = map[string]string{"max_connections": "300"}
	Check(t, "start a", a.Start(ctx, nil))
	a.MakePrimary(ctx, 2)
	Check(t, "follow", b.Follow(ctx))
	testenv.Until(t, "a pause of replay", func() bool { return b.MustObserve(ctx).ReplayPaused })
	if o := b.MustObserve(ctx); o.SettingTooSmall != "max_connections" {
		t.Errorf("setting too small: %q", o.SettingTooSmall)
	}
	Check(t, "stop b", b.StopImmediate(ctx))
	Check(t, "start b", b.Start(ctx, nil))
	Check(t, "follow", b.Follow(ctx))
	b.AwaitReplayed(ctx, a.MustObserve(ctx).FlushLSN)
	if o := b.MustObserve(ctx); o.ReplayPaused || o.SettingTooSmall != "" {
		t.Errorf("after the restart: paused %v, setting too small %q", o.ReplayPaused, o.SettingTooSmall)
	}
}

func TestObserve_ReportsPausedReplay(t *testing.T) {
	ctx := Context(t)
	_, b := Pair(t, ctx)
	b.SQL(ctx, `SELECT pg_wal_replay_pause()`)
	testenv.Until(t, "a pause of replay", func() bool { return b.MustObserve(ctx).ReplayPaused })
	if o := b.MustObserve(ctx); o.SettingTooSmall != "" {
		t.Errorf("setting too small: %q", o.SettingTooSmall)
	}
	b.SQL(ctx, `SELECT pg_wal_replay_resume()`)
	testenv.Until(t, "replay", func() bool { return !b.MustObserve(ctx).ReplayPaused })
}

// Observe runs ten times a second for years, so it must be cheap and keep one session.
func TestObserve_ReusesOneSession(t *testing.T) {
	ctx := Context(t)
	a, _ := Pair(t, ctx)
	a.MustObserve(ctx)
	pid := a.SessionPID()
	began := time.Now()
	const times = 200
	for range times {
		a.MustObserve(ctx)
	}
	if took := time.Since(began); took > times*200*time.Millisecond {
		t.Errorf("%v each", took/times)
	}
	if again := a.SessionPID(); again != pid {
		t.Errorf("backend %d, then %d", pid, again)
	}
	Check(t, "end the session", a.Process.WithSession(ctx, func(conn *pgconn.PgConn) error {
		return pgsession.Execute(ctx, conn, fmt.Sprintf(`SELECT pg_terminate_backend(%d)`, pid))
	}))
	testenv.Until(t, "a new session", func() bool {
		_, err := a.Observe(ctx)
		return err == nil && a.SessionPID() != pid
	})
}

func TestReplyAge_UsesLocalClock(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx)
	thaw := FreezeProcess(t, b.Backend(ctx, "walreceiver"))
	age := func() time.Duration {
		for _, st := range a.MustObserve(ctx).Standbys {
			if st.AppName == postgres.StandbyName {
				return st.ReplyAge
			}
		}
		return -1
	}
	testenv.Until(t, "a silent standby", func() bool { return age() > 1500*time.Millisecond })
	n, err := a.DropStaleWalsenders(ctx, time.Hour)
	if err != nil || n != 0 {
		t.Errorf("dropped %d (%v), want none", n, err)
	}
	n, err = a.DropStaleWalsenders(ctx, time.Second)
	if err != nil || n != 1 {
		t.Errorf("dropped %d (%v), want 1", n, err)
	}
	testenv.Until(t, "the walsender's end", func() bool { return age() == -1 })
	thaw()
	_, err = a.ProveSync(ctx)
	Check(t, "prove synchronous after its return", err)
	testenv.Until(t, "a responsive standby", func() bool { a := age(); return a >= 0 && a < time.Second })
}

func TestProbe_DetectsFrozenPostmaster(t *testing.T) {
	ctx := Context(t)
	a := NewNode(t, testenv.Port(t), 1).WithData(ctx)
	Check(t, "start", a.Start(ctx, nil))
	if err := a.Probe(ctx); !errors.Is(err, postgres.ErrNotPrimary) {
		t.Errorf("probe of a standby: %v", err)
	}
	a.MakePrimary(ctx, 1)
	Check(t, "disconnect solo", a.DisconnectSolo(ctx))
	Check(t, "probe while commits wait", a.Probe(ctx))
	thaw := FreezeProcess(t, a.Process.Last().PID)
	if err := a.Probe(Within(t, 300*time.Millisecond)); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("probe of a frozen postmaster: %v", err)
	}
	thaw()
	Check(t, "probe", a.Probe(ctx))
	if got := a.Value(ctx, `SELECT n FROM kineshim.probe`); got != "2" {
		t.Errorf("%s writes, want 2", got)
	}
}
