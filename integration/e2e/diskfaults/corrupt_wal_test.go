package diskfaults

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"kineshim/integration/harness/cluster"
	"kineshim/internal/health/healthcode"
)

// In these tests, one byte is wrong in WAL that the standby has acknowledged and not replayed. Only an
// application has written after it, so no check of the keys can notice the loss.

const corruptedRow = "row-with-a-wrong-byte"

// corruptUnreplayedWAL commits three orders, and leaves the standby's replay stopped before them. The
// primary goes solo after 5 s of that.
func (r *rig) corruptUnreplayedWAL(primary, standby string) {
	r.asShop(primary, "CREATE TABLE IF NOT EXISTS acknowledged (t text)")
	r.settle(primary)
	r.armed()

	r.must(r.FreezeProcess(standby, "startup"))
	r.commitCorruptRows(primary, standby)
}

func (r *rig) commitCorruptRows(primary, standby string) {
	file, _ := r.walPosition(primary)
	for _, row := range []string{corruptedRow, "second", "third"} {
		r.asShop(primary, "INSERT INTO acknowledged VALUES ('"+row+"')")
	}

	next, _ := r.walPosition(primary)
	for _, name := range []string{file, next} {
		path := filepath.Join(r.DataDir(standby), name)
		content, err := os.ReadFile(path)
		r.must(err)

		// A page header may split the text, but not both of its halves.
		half := len(corruptedRow) / 2
		at := max(bytes.Index(content, []byte(corruptedRow[:half])), bytes.Index(content, []byte(corruptedRow[half:])))
		if at >= 0 {
			r.must(overwrite(path, int64(at), []byte("X")))
			return
		}
	}
	r.t.Fatal("the row is not in the standby's WAL")
}

func (r *rig) asShop(node, statement string) (column []string) {
	r.retry(statement, func(ctx context.Context) (err error) {
		column, err = execute(ctx, r.shopDSN(node), statement)
		return err
	})
	return column
}

// refusesToTakeOver waits for the standby's verdict, and then lets its replay continue.
func (r *rig) refusesToTakeOver(standby string) {
	s := r.untilStatus(standby, standby+" finds the damage", isDamaged)
	r.must(r.Signal(standby, "startup", syscall.SIGCONT))
	if s.GetPrimary() == r.Name(standby) {
		r.t.Fatalf("%s has begun an epoch", standby)
	}
}

// endsWithRows also requires that the standby has them, and that no loss is reported.
func (r *rig) endsWithRows(want string) {
	r.armed()
	r.until("both copies are intact", r.verify)
	for _, node := range cluster.DataNodes {
		if rows := r.sql(node, shop, "SELECT count(*) FROM acknowledged"); !slices.Equal(rows, []string{want}) {
			r.t.Errorf("%s has %v rows, want %s", node, rows, want)
		}
		if hasLostWrites(r.status(node)) {
			r.t.Errorf("%s reports lost writes", node)
		}
	}
	r.hasAllValues(r.clients[r.primary()])
}

func TestCorruptWAL_StandbyWaitsForThePrimary(t *testing.T) {
	begin(t, false)
	r, a, b := remedyRig(t)
	r.corruptUnreplayedWAL(a, b)
	r.cutPower(a)
	r.refusesToTakeOver(b)

	r.advice(b, "bring "+r.Name(a)+" back")
	r.must(r.Start(r.ctx, a))
	r.serves(a)
	r.reports(b, cluster.Failing(healthcode.DataRepaired, r.Name(b)))
	r.endsWithRows("3")
}

func TestCorruptWAL_SwitchoverFails(t *testing.T) {
	begin(t, false)
	r, a, b := remedyRig(t)
	r.corruptUnreplayedWAL(a, b)
	out, err := r.shimctl(a, "", "promote", r.Name(b))
	if err == nil || !strings.Contains(out, r.Name(a)+" stays the primary") {
		t.Fatalf("shimctl promote: %v: %s", err, out)
	}

	r.asShop(a, "INSERT INTO acknowledged VALUES ('fourth')")
	r.must(r.ThawNode(b))
	r.reports(b, cluster.Failing(healthcode.DataRepaired, r.Name(b)))
	r.endsWithRows("4")
}

func TestRemedy_StandbyWithCorruptWALIsForced(t *testing.T) {
	begin(t, false)
	r, a, b := remedyRig(t)
	r.corruptUnreplayedWAL(a, b)
	r.writeDoomed(a)
	r.cutPower(a)
	r.refusesToTakeOver(b)

	command := strings.Fields(r.advice(b, `shimctl promote \S+ --force`))[1:]
	var out string
	r.until("the witness has stopped hearing "+a+", and the loss is shown", func() string {
		if out, _ = r.shimctl(b, "no", command...); !strings.Contains(out, "Lost:") {
			return out
		}
		return ""
	})
	if !strings.Contains(out, "was acknowledged, but can't be replayed") || strings.Contains(out, "no known writes") {
		t.Errorf("the loss is not named: %s", out)
	}

	_, err := r.shimctl(b, "promote "+r.Name(b), command...)
	r.must(err)
	r.asShop(b, "INSERT INTO acknowledged VALUES ('after the loss')")

	r.must(r.Start(r.ctx, a))
	listed := r.recoversDoomedKeys(a)
	if rows := r.dumpKept(a, listed, "acknowledged"); !strings.Contains(rows, corruptedRow+"\nsecond\nthird\n") {
		t.Errorf("the kept directory lacks acknowledged rows: %s", rows)
	}

	r.discardLostWrites(a)
	r.endsWithRows("1")
}
