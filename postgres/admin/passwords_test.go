package admin_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"kineshim/postgres"
	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/pgsession"
	"kineshim/testkit/testenv"
)

// withNext gives a node the passwords of an unfinished rotation.
func withNext(c *postgres.Config) { c.Secrets.Next = &nextSecrets }

var nextSecrets = postgres.Secrets{
	Superuser: "next-superuser-password", Replication: "next-replication-password", Kine: TestSecrets.Kine,
}

// changePasswords gives the primary's database nextSecrets.
func changePasswords(ctx context.Context, primary *Node) {
	primary.SQL(ctx, fmt.Sprintf(`ALTER ROLE %s PASSWORD '%s'; ALTER ROLE %s PASSWORD '%s'`,
		postgres.Superuser, nextSecrets.Superuser, postgres.ReplicationRole, nextSecrets.Replication))
}

func TestNextPasswords_StandbyFollowsAfterTheChange(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx, withNext)
	if got, err := b.Dialer.PeerSecrets(ctx); err != nil || got != TestSecrets {
		t.Fatalf("before the change, PeerSecrets() = %+v, %v; want %+v", got, err, TestSecrets)
	}

	Check(t, "stop the standby", b.StopFast(ctx))
	Check(t, "acknowledge alone", a.ConnectSolo(ctx))
	changePasswords(ctx, a)
	Check(t, "start the standby", b.Start(ctx, nil))
	Check(t, "follow with the old password", b.Follow(ctx))

	Check(t, "check the upstream", b.CheckUpstream(ctx))
	if !b.MustObserve(ctx).PeerChanged {
		t.Fatal("PeerChanged = false, although the walreceiver has the old password")
	}
	Check(t, "follow with the next password", b.Follow(ctx))
	b.AwaitReplayed(ctx, a.MustObserve(ctx).FlushLSN)

	if got, err := b.Dialer.PeerSecrets(ctx); err != nil || got != nextSecrets {
		t.Errorf("after the change, PeerSecrets() = %+v, %v; want %+v", got, err, nextSecrets)
	}
	b.Value(ctx, `SELECT 1`)
	if got := b.Dialer.SuperuserPassword(); got != nextSecrets.Superuser {
		t.Errorf("SuperuserPassword() = %q; want %q", got, nextSecrets.Superuser)
	}
}

// After a crash, a standby accepts sessions before it has replayed a change of passwords again. Its file
// may only have the new ones.
func TestStart_WaitsForReplayOfPasswordChange(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx, withNext)
	a.SQL(ctx, `CREATE TABLE filler AS SELECT generate_series(1, 600000) AS n`)
	changePasswords(ctx, a)
	b.AwaitReplayed(ctx, a.MustObserve(ctx).FlushLSN)

	Check(t, "crash", b.StopImmediate(ctx))
	b.Config.Secrets = nextSecrets
	Check(t, "start with the new passwords only", b.Start(ctx, nil))
}

func TestStart_ReportsWrongPasswordsAfterReplay(t *testing.T) {
	ctx := Context(t)
	n := NewNode(t, testenv.Port(t), 1, func(c *postgres.Config) { c.Secrets = postgres.NewSecrets() }).WithData(ctx)
	if err := n.Start(ctx, nil); pgsession.SQLState(err) != pgsession.WrongPassword ||
		errors.Is(err, postgres.ErrWALMissing) {
		t.Errorf("got %v, want a refused password", err)
	}
}
