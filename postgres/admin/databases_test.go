package admin_test

import (
	"context"
	"testing"
	"time"

	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/pgsession"
	"kineshim/testkit/testenv"
)

func TestDropApplication_SparesAWaitingCommit(t *testing.T) {
	ctx := Context(t)
	a := NewNode(t, testenv.Port(t), 1).WithData(ctx)
	a.StartPlain(ctx, "synchronous_standby_names=nobody")
	setup := a.Session(ctx, "postgres")
	Check(t, "set", pgsession.Execute(ctx, setup, `SET synchronous_commit = local`))
	Check(t, "create", pgsession.Execute(ctx, setup, `CREATE DATABASE shop`))
	conn := a.Session(ctx, "shop")
	conn.Exec(context.Background(), `CREATE TABLE t ()`) // no response will come
	a.AwaitWaitingCommit(ctx)

	brief, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	if err := a.DropApplication(brief, "shop", "clerk", false); err == nil {
		t.Error("dropped a database that is in use")
	}
	if a.Value(ctx, `SELECT count(*) FROM pg_stat_activity WHERE datname = 'shop' AND wait_event = 'SyncRep'`) != "1" {
		t.Error("the commit no longer waits")
	}
}
