package postgres

import (
	"errors"
	"strings"
	"testing"
	"time"
)

// A standby whose connection breaks in the middle of a change, before the new passwords have
// reached its own database, finds the way back. Afterwards the old ones open nothing.
func TestPasswordsChangeWhileTheStandbyIsAway(t *testing.T) {
	ctx := testContext(t)
	a, b := pair(t, ctx)
	old, next := a.Secrets(), NewSecrets()
	next.Kine = old.Kine
	both := old
	both.Next = &next
	a.SetSecrets(both)
	b.SetSecrets(both)

	check(t, "stop the standby", b.StopFast(ctx))
	check(t, "acknowledge alone", a.ConnectSolo(ctx))
	check(t, "change the passwords", a.ChangePasswords(ctx))
	if a.Secrets() != next {
		t.Errorf("the primary has %+v", a.Secrets())
	}
	check(t, "start the standby", b.Start(ctx, nil))
	check(t, "follow", b.Follow(ctx))
	for b.Secrets() != next {
		if err := b.FollowPasswords(ctx); err != nil {
			t.Log(err)
		}
		select {
		case <-ctx.Done():
			t.Fatal("the standby never gets the new passwords")
		case <-time.After(100 * time.Millisecond):
		}
	}
	check(t, "all again", b.FollowPasswords(ctx))
	for role, password := range map[string]string{Superuser: old.Superuser, ReplicationRole: old.Replication} {
		conn, err := connect(ctx, a.cfg.SocketDir, a.cfg.Port, role, password, "postgres", nil)
		if SQLState(err) != wrongPassword {
			t.Errorf("the old password of %s: %v", role, err)
		}
		if err == nil {
			CloseSession(conn)
		}
	}
	if err := a.ChangePasswords(ctx); err != nil || a.Secrets() != next {
		t.Errorf("without a change under way: %v", err)
	}
}

func TestChangedPasswordsAreNotLogged(t *testing.T) {
	ctx := testContext(t)
	n := newNode(t, freePort(t), 1, settingsAre(map[string]string{"log_statement": "all"})).withData(ctx)
	n.startPrimary(ctx, 1)
	both, next := n.Secrets(), NewSecrets()
	both.Next = &next
	n.SetSecrets(both)
	check(t, "change the passwords", n.ChangePasswords(ctx))
	n.value(ctx, `SELECT 'afterwards'`)
	if log := readAll(t, n.logPath()); strings.Contains(log, "SCRAM-SHA-256$") || !strings.Contains(log, "afterwards") {
		t.Error("the log has a password's verifier, or no statements at all")
	}
}

// After a crash, a standby accepts sessions before it has replayed the change again. By then an
// older version has forgotten the old passwords.
func TestStart_WaitsForReplayOfPasswordChange(t *testing.T) {
	ctx := testContext(t)
	a, b := pair(t, ctx)
	both, next := a.Secrets(), NewSecrets()
	next.Kine, both.Next = both.Kine, &next
	a.SetSecrets(both)
	b.SetSecrets(both)
	a.sql(ctx, `CREATE TABLE filler AS SELECT generate_series(1, 600000) AS n`)
	check(t, "change the passwords", a.ChangePasswords(ctx))
	eventually(t, ctx, "the standby has the new passwords", func() bool { return b.FollowPasswords(ctx) == nil })
	check(t, "crash", b.StopImmediate(ctx))
	check(t, "start with the new passwords only", b.Start(ctx, nil))
}

func TestStart_ReportsWrongPasswordsAfterReplay(t *testing.T) {
	ctx := testContext(t)
	n := newNode(t, freePort(t), 1).withData(ctx)
	n.SetSecrets(NewSecrets())
	if err := n.Start(ctx, nil); SQLState(err) != wrongPassword || errors.Is(err, ErrWALMissing) {
		t.Errorf("got %v, want a refused password", err)
	}
}
