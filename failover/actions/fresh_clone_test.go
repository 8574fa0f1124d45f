package actions

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kineshim/failover/datanode"
	"kineshim/failover/datanode/nodetest"
	"kineshim/failover/decide"
	"kineshim/internal/disk"
	"kineshim/internal/record/recordtest"
	"kineshim/postgres"
	"kineshim/postgres/pgfixture"
)

func TestMain(m *testing.M) { pgfixture.Main(m) }

// startDir is a directory that PostgreSQL needs for a start, but not while it runs.
const startDir = "pg_twophase"

// unstartableStandby returns a primary, and a standby that has passed a scrub and no longer starts.
func unstartableStandby(t *testing.T, ctx context.Context) (primary *pgfixture.Node, standby nodetest.Node) {
	primary, b := pgfixture.Pair(t, ctx)
	pgfixture.Check(t, "record a scrub", b.MarkVerified(postgres.Verified{Keys: true}))
	pgfixture.Check(t, "stop", b.StopImmediate(ctx))
	pgfixture.Check(t, "damage", os.Remove(filepath.Join(b.Config.DataDir, startDir)))

	standby = nodetest.New("b", recordtest.Paired())
	standby.Postgres = datanode.Server{Server: b.Server}
	return primary, standby
}

// failUntilCloned starts PostgreSQL until the rules would clone it, and does so. It counts the starts.
func failUntilCloned(t *testing.T, ctx context.Context, f nodetest.Node) (starts int) {
	for ; f.View().In.Local.Unstartable() == ""; starts++ {
		if err := table[decide.Start].do(ctx, f.Node); err == nil || !strings.Contains(err.Error(), startDir) {
			t.Fatalf("start = %v, want PostgreSQL's error about %s", err, startDir)
		}
	}
	pgfixture.Check(t, "clone", clone(ctx, f.Node))
	pgfixture.Check(t, "inspect", f.Inspect(ctx))

	if repair := f.State().Postgres.Data.Repair; repair.What != "" {
		t.Errorf("a repair is recorded before the clone has started: %+v", repair)
	}
	return starts
}

type fullDisk struct{ datanode.Disk }

func (fullDisk) State() disk.State { return disk.State{Low: true, Full: true} }

func TestStart_FailureOnAFullDiskIsNoReasonToClone(t *testing.T) {
	ctx := pgfixture.Context(t)
	_, f := unstartableStandby(t, ctx)
	f.Disk = fullDisk{}
	if err := start(ctx, f.Node); err == nil {
		t.Fatal("PostgreSQL has started")
	}
	if n := f.View().In.Local.StartFailures; n != 0 {
		t.Errorf("%d starts are blamed on the data", n)
	}
}

func TestClone_IsARepairOnceItStarts(t *testing.T) {
	ctx := pgfixture.Context(t)
	_, f := unstartableStandby(t, ctx)
	failUntilCloned(t, ctx, f)

	pgfixture.Check(t, "start", table[decide.Start].do(ctx, f.Node))
	if repair := f.State().Postgres.Data.Repair; repair.Clones != 1 {
		t.Errorf("the repair is %+v, want one clone", repair)
	}
}

func TestClone_ThatDoesNotStartIsNoDamage(t *testing.T) {
	ctx := pgfixture.Context(t)
	primary, f := unstartableStandby(t, ctx)
	cause := filepath.Join(primary.Config.DataDir, startDir)
	pgfixture.Check(t, "break the source", os.Remove(cause))

	usual := failUntilCloned(t, ctx, f)
	failUntilCloned(t, ctx, f)
	pgfixture.Check(t, "fix the source", os.Mkdir(cause, 0o700))
	pgfixture.Check(t, "chown", os.Chown(cause, primary.Dir.User.UID, primary.Dir.User.GID))
	if starts := failUntilCloned(t, ctx, f); starts <= usual {
		t.Errorf("the second clone was replaced after %d starts, want more than %d", starts, usual)
	}

	pgfixture.Check(t, "start", table[decide.Start].do(ctx, f.Node))
	if repair := f.State().Postgres.Data.Repair; repair.What != "" {
		t.Errorf("the disk is blamed: %+v", repair)
	}
}
