package admin_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"kineshim/postgres"
	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/pgsession"
	"kineshim/testkit/testenv"
)

// A standby whose connection breaks in the middle of a change, before the new passwords have
// reached its own database, reconnects. Afterwards the old passwords are rejected.
func TestChangePasswords_WhileStandbyIsDown(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx)
	old, next := a.Secrets(), postgres.NewSecrets()
	next.Kine = old.Kine
	both := old
	both.Next = &next
	a.SetSecrets(both)
	b.SetSecrets(both)

	Check(t, "stop the standby", b.StopFast(ctx))
	Check(t, "acknowledge alone", a.ConnectSolo(ctx))
	Check(t, "change the passwords", a.ChangePasswords(ctx))
	if a.Secrets() != next {
		t.Errorf("the primary has %+v", a.Secrets())
	}
	Check(t, "start the standby", b.Start(ctx, nil))
	Check(t, "follow", b.Follow(ctx))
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
	Check(t, "all again", b.FollowPasswords(ctx))
	for role, password := range map[string]string{
		postgres.Superuser: old.Superuser, postgres.ReplicationRole: old.Replication,
	} {
		conn, err := pgsession.Connect(ctx, a.Config.SocketDir, a.Config.Port, role, password, "postgres", nil)
		if pgsession.SQLState(err) != pgsession.WrongPassword {
			t.Errorf("the old password of %s: %v", role, err)
		}
		if err == nil {
			pgsession.CloseSession(conn)
		}
	}
	if err := a.ChangePasswords(ctx); err != nil || a.Secrets() != next {
		t.Errorf("with no change in progress: %v", err)
	}
}

func TestChangePasswords_LogsNoVerifier(t *testing.T) {
	ctx := Context(t)
	n := NewNode(t, testenv.Port(t), 1, WithSettings(map[string]string{"log_statement": "all"})).WithData(ctx)
	n.StartPrimary(ctx, 1)
	both, next := n.Secrets(), postgres.NewSecrets()
	both.Next = &next
	n.SetSecrets(both)
	Check(t, "change the passwords", n.ChangePasswords(ctx))
	n.Value(ctx, `SELECT 'afterwards'`)
	if log := ReadAll(t, n.Process.LogPath()); strings.Contains(log, "SCRAM-SHA-256$") ||
		!strings.Contains(log, "afterwards") {
		t.Error("the log has a password's verifier, or no statements at all")
	}
}

// After a crash, a standby accepts sessions before it has replayed the change again. By then an
// older version has forgotten the old passwords.
func TestStart_WaitsForReplayOfPasswordChange(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx)
	both, next := a.Secrets(), postgres.NewSecrets()
	next.Kine, both.Next = both.Kine, &next
	a.SetSecrets(both)
	b.SetSecrets(both)
	a.SQL(ctx, `CREATE TABLE filler AS SELECT generate_series(1, 600000) AS n`)
	Check(t, "change the passwords", a.ChangePasswords(ctx))
	testenv.Until(t, "the standby has the new passwords", func() bool { return b.FollowPasswords(ctx) == nil })
	Check(t, "crash", b.StopImmediate(ctx))
	Check(t, "start with the new passwords only", b.Start(ctx, nil))
}

func TestStart_ReportsWrongPasswordsAfterReplay(t *testing.T) {
	ctx := Context(t)
	n := NewNode(t, testenv.Port(t), 1).WithData(ctx)
	n.SetSecrets(postgres.NewSecrets())
	if err := n.Start(ctx, nil); pgsession.SQLState(err) != pgsession.WrongPassword ||
		errors.Is(err, postgres.ErrWALMissing) {
		t.Errorf("got %v, want a refused password", err)
	}
}
