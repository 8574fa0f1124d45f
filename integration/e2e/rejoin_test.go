package e2e

import (
	"context"
	"errors"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"kineshim/integration/harness/cluster"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/postgres"
	"kineshim/postgres/postmaster"
	"kineshim/proto"
)

// execute runs statements on a node's PostgreSQL, each in its own transaction.
func (r *rig) execute(ctx context.Context, t *testing.T, node string, statements ...string) {
	t.Helper()
	for _, statement := range statements {
		_, err := r.Query(ctx, node, statement)
		must(t, err)
	}
}

// rejoinsCalmly waits until failover is armed, and requires that the node reports no repair or loss.
func (r *rig) rejoinsCalmly(ctx context.Context, t *testing.T, node string) {
	t.Helper()
	r.waitArmed(t)
	status, err := r.Status(ctx, node)
	must(t, err)

	for _, code := range []health.Code{healthcode.DataRepaired, healthcode.WritesLost} {
		if problem := cluster.Passing(code, node)(status); problem != "" {
			t.Error(problem)
		}
	}
}

// killWithTail kills the primary when it has WAL that its standby lacks.
func (r *rig) killWithTail(ctx context.Context, t *testing.T, primary string) {
	t.Helper()
	must(t, r.FreezeKineshim(primary)) // or it would go solo
	must(t, r.FreezeProcess(primary, "walsender"))
	r.execute(ctx, t, primary, `CREATE TABLE diverged ()`)
	must(t, r.KillNode(primary))
}

// The former primary has WAL of its own, and its successor has removed the WAL since the fork.
func TestLateReturn_ClonesWithoutRewindOrAlarm(t *testing.T) {
	t.Parallel()
	r, ctx := ownCluster(t, func(*cluster.Options) {})
	former := r.primary(t)
	survivor := cluster.Other(former)

	r.killWithTail(ctx, t, former)
	r.create(t, survivor, "/late/meanwhile")

	for range 24 { // more than wal_keep_size
		r.execute(ctx, t, survivor, `SELECT pg_logical_emit_message(true, '', '')`, `SELECT pg_switch_wal()`)
	}
	r.execute(ctx, t, survivor, `CHECKPOINT`)
	must(t, r.Stop(ctx, survivor)) // a start drops the replication slot
	r.start(t, survivor)
	r.create(t, survivor, "/late/restarted")
	r.execute(ctx, t, survivor, `CHECKPOINT`)

	offset := r.logSize(t, former)
	r.start(t, former)
	r.rejoinsCalmly(ctx, t, former)

	log := r.logSince(t, former, offset)
	rewound, cloned := strings.Contains(log, `"msg":"rewinding"`), strings.Contains(log, "rebuild-by-clone")
	if rewound || !cloned {
		t.Errorf("rewound: %v, cloned: %v; want only a clone:\n%s", rewound, cloned, log)
	}
	r.verify(t)
}

// openSavepoints begins a transaction with 70 subtransactions, which spans the last checkpoint on both
// servers.
func (r *rig) openSavepoints(ctx context.Context, t *testing.T) (session *pgx.Conn, primary, standby string) {
	t.Helper()
	primary = r.primary(t)
	standby = cluster.Other(primary)
	r.execute(ctx, t, primary, `CREATE TABLE imported (i int)`)

	dsn, err := r.SuperuserDSN(primary)
	must(t, err)
	session, err = pgx.Connect(ctx, dsn)
	must(t, err)
	t.Cleanup(func() { session.Close(context.Background()) })
	_, err = session.Exec(ctx, `BEGIN;`+strings.Repeat(`SAVEPOINT s; INSERT INTO imported VALUES (1);`, 70))
	must(t, err)

	const lastCheckpoint = `SELECT checkpoint_lsn FROM pg_control_checkpoint()`
	r.execute(ctx, t, primary, `CHECKPOINT`)
	r.eventually(t, "the standby's restartpoint", func(context.Context) error {
		r.execute(ctx, t, standby, `CHECKPOINT`)
		if r.queryValue(ctx, t, standby, lastCheckpoint) != r.queryValue(ctx, t, primary, lastCheckpoint) {
			return errors.New("it is older than the primary's checkpoint")
		}
		return nil
	})
	r.waitArmed(t)
	return session, primary, standby
}

func (r *rig) queryValue(ctx context.Context, t *testing.T, node, query string) string {
	t.Helper()
	value, err := r.Query(ctx, node, query)
	must(t, err)
	return value
}

// cutPower freezes all members before it kills them, so that none reacts.
func (r *rig) cutPower(t *testing.T) {
	t.Helper()
	for _, strike := range []func(string) error{r.FreezeKineshim, r.KillNode} {
		for _, node := range cluster.Nodes {
			must(t, strike(node))
		}
	}
}

// requireFollowedToStart requires that the node has started with an upstream, and kept its data.
func (r *rig) requireFollowedToStart(t *testing.T, node string, logOffset int64) {
	t.Helper()
	log := r.logSince(t, node, logOffset)
	if !strings.Contains(log, "start-following") || strings.Contains(log, "rebuild-by-") {
		t.Errorf("want a start with an upstream, and no rebuild:\n%s", log)
	}
}

func (r *rig) requireImported(ctx context.Context, t *testing.T, node, want string) {
	t.Helper()
	if got := r.queryValue(ctx, t, node, `SELECT count(*) FROM imported`); got != want {
		t.Errorf("%s has %s of the transaction's rows, want %s", node, got, want)
	}
}

func TestOpenSavepoints_RestartedStandbyFollows(t *testing.T) {
	t.Parallel()
	r, ctx := ownCluster(t, func(*cluster.Options) {})
	session, primary, standby := r.openSavepoints(ctx, t)

	must(t, r.Stop(ctx, standby))
	offset := r.logSize(t, standby)
	r.start(t, standby)
	r.reports(t, standby, func(s *proto.StatusResponse) string {
		if step := cluster.Self(s).GetProgress().GetStep(); step != postgres.StepAwaitTransaction {
			return "its step is: " + step
		}
		return ""
	})
	time.Sleep(postmaster.RecoveryStallUpstream + 5*time.Second) // an idle primary is no stall
	r.create(t, primary, "/savepoints/meanwhile")

	_, err := session.Exec(ctx, `COMMIT`)
	must(t, err)
	r.rejoinsCalmly(ctx, t, standby)
	r.requireFollowedToStart(t, standby, offset)
	r.requireImported(ctx, t, standby, "70")
	r.verify(t)
}

func TestOpenSavepoints_PowerCut(t *testing.T) {
	t.Parallel()
	r, ctx := ownCluster(t, func(*cluster.Options) {})
	_, _, standby := r.openSavepoints(ctx, t)

	r.cutPower(t)
	offset := r.logSize(t, standby)
	r.start(t, cluster.Nodes...)

	r.rejoinsCalmly(ctx, t, standby)
	r.requireFollowedToStart(t, standby, offset)
	r.requireImported(ctx, t, standby, "0")
	r.verify(t)
}

func TestOpenSavepoints_DivergedPrimaryIsClonedWithoutAlarm(t *testing.T) {
	t.Parallel()
	r, ctx := ownCluster(t, func(*cluster.Options) {})
	_, former, survivor := r.openSavepoints(ctx, t)

	r.killWithTail(ctx, t, former)
	r.create(t, survivor, "/savepoints/meanwhile")
	offset := r.logSize(t, former)
	r.start(t, former)

	r.rejoinsCalmly(ctx, t, former)
	if log := r.logSince(t, former, offset); !strings.Contains(log, postgres.ErrCannotFollow.Error()) {
		t.Errorf("want a failed attempt to follow:\n%s", log)
	}
	r.verify(t)
}

func TestOpenSavepoints_InterruptedTakeoverForksAtItsWAL(t *testing.T) {
	t.Parallel()
	r, ctx := ownCluster(t, func(*cluster.Options) {})
	_, former, survivor := r.openSavepoints(ctx, t)
	r.create(t, former, "/savepoints/acknowledged")
	timeline := r.queryValue(ctx, t, former, `SELECT timeline_id FROM pg_control_checkpoint()`)

	must(t, r.FreezeProcess(survivor, "startup")) // so the promotion can't finish
	r.killWithTail(ctx, t, former)
	r.reports(t, survivor, func(s *proto.StatusResponse) string {
		if s.GetPrimary() != survivor {
			return "it has not taken over"
		}
		return ""
	})
	received := r.queryValue(ctx, t, survivor, `SELECT pg_last_wal_receive_lsn()`)
	must(t, r.KillNode(survivor))

	r.start(t, survivor, former)
	r.waitArmed(t)

	history := r.queryValue(ctx, t, survivor,
		`SELECT pg_read_file('pg_wal/' || left(pg_walfile_name(pg_current_wal_lsn()), 8) || '.history')`)
	if !strings.Contains(history, "\n"+timeline+"\t"+received+"\t") {
		t.Errorf("timeline %s doesn't end with the received WAL, at %s:\n%s", timeline, received, history)
	}
	if !r.has(t, survivor, "/savepoints/acknowledged") {
		t.Error("an acknowledged write is missing")
	}
	r.verify(t)
}

func TestOpenSavepoints_PrintedRemedyReplacesLostPrimary(t *testing.T) {
	t.Parallel()
	r, ctx := ownCluster(t, func(*cluster.Options) {})
	_, lost, standby := r.openSavepoints(ctx, t)
	r.create(t, lost, "/savepoints/acknowledged")

	r.cutPower(t)
	began := time.Now()
	r.start(t, standby, cluster.Witness)
	r.reports(t, standby, func(s *proto.StatusResponse) string {
		if !cluster.Self(s).GetSnapshotPending() || s.GetLeader() != standby {
			return "it doesn't lead with a pending snapshot"
		}
		return ""
	})

	var remedy []string
	r.eventually(t, "the status prints a remedy", func(context.Context) error {
		printed, _ := r.shimctlCommand(ctx, standby, "status", "--wide").CombinedOutput() // it fails in an outage
		remedy = strings.Fields(string(regexp.MustCompile(`shimctl\s+promote\s+\S+\s+--force`).Find(printed)))
		if len(remedy) == 0 {
			return errors.New(string(printed))
		}
		t.Logf("%s", printed)
		return nil
	})

	force := r.shimctlCommand(ctx, standby, remedy[1:]...)
	force.Stdin = strings.NewReader("promote " + standby + "\n")
	if out, err := force.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", remedy, err, out)
	}

	if !r.has(t, standby, "/savepoints/acknowledged") {
		t.Error("an acknowledged write is missing")
	}
	if !r.PromotedUnverifiedSince(ctx, began) {
		t.Error("the promotion isn't noted as unverified")
	}
	r.requireImported(ctx, t, standby, "0")
	r.create(t, standby, "/savepoints/afterwards")

	r.start(t, lost)
	r.verify(t)
}
