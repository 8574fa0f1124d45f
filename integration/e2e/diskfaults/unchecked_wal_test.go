package diskfaults

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"kineshim/integration/harness/cluster"
	"kineshim/integration/harness/strace"
	"kineshim/proto"
	"kineshim/testkit/testenv"
)

func TestCorruptWAL_ServeAloneNeedsForce(t *testing.T) {
	begin(t, false)
	r, a, b := remedyRig(t)
	r.corruptUnreplayedWAL(a, b)
	r.cutPower(a, cluster.Witness)

	command := strings.Fields(r.advice(b, `shimctl serve --alone`))[1:]
	var out string
	r.until("the loss is shown", func() string {
		if out, _ = r.shimctl(b, "serve alone", command...); !strings.Contains(out, "Lost:") {
			return out
		}
		return ""
	})
	namesLoss := strings.Contains(out, "can't be replayed") && !strings.Contains(out, "no known writes")
	if !namesLoss || !strings.Contains(out, "add --force") {
		t.Fatalf("want a refusal that names the loss: %s", out)
	}

	r.must(r.ThawNode(b))
	r.must(r.Start(r.ctx, a))
	r.must(r.Start(r.ctx, cluster.Witness))
	r.endsWithRows("3")
}

func TestUncheckedWAL_TakeoverWaitsForTheScan(t *testing.T) {
	begin(t, false)
	r, a, b := remedyRig(t)
	r.asShop(a, "CREATE TABLE acknowledged (t text)")
	r.settle(a)
	r.armed()

	r.must(r.FreezeProcess(b, "startup"))
	file, _ := r.walPosition(a)
	r.asShop(a, "INSERT INTO acknowledged VALUES ('unchecked')")

	// PostgreSQL has the file open. The scan finds a directory in its place, which is no sign of damage.
	path := filepath.Join(r.DataDir(b), file)
	r.must(os.Mkdir(path+".other", 0o755))
	exchange := func() {
		r.must(unix.Renameat2(unix.AT_FDCWD, path, unix.AT_FDCWD, path+".other", unix.RENAME_EXCHANGE))
	}
	exchange()
	r.cutPower(a)

	r.advice(b, `shimctl promote \S+ --force`)
	if s := r.status(b); !cluster.Self(s).AwaitsWALCheck() || isDamaged(s) || s.GetPrimary() != r.Name(a) {
		t.Fatalf("want %s to wait for its check, without a finding: %s", b, statusText(s))
	}
	r.runStatus(b, "is a directory")

	exchange()
	r.untilStatus(b, b+" begins an epoch", func(s *proto.StatusResponse) bool { return s.GetPrimary() == r.Name(b) })
	r.must(r.ThawNode(b))
	r.serves(b)
	r.must(r.Start(r.ctx, a))
	r.endsWithRows("1")
}

// runStatus requires a text in the output of shimctl status --wide, whose exit code reports the outage.
func (r *rig) runStatus(node, want string) {
	r.t.Helper()
	out, _ := r.shimctl(node, "", "status", "--wide")
	if !strings.Contains(strings.Join(strings.Fields(out), " "), want) {
		r.t.Errorf("the status lacks %q: %s", want, out)
	}
}

// The scan reads 256 KiB at a time and the replay 8 KiB, so the backlog takes them 25 and over 30 s.
const (
	backlogMB              = 64
	scanDelay, replayDelay = 100 * time.Millisecond, 4 * time.Millisecond
)

// slowReads delays each positioned read of a process, until the test ends.
func (r *rig) slowReads(pid int, by time.Duration) {
	restore, err := strace.Delay(r.t.Context(), pid, "pread64", by)
	r.must(err)
	r.t.Cleanup(restore)
}

// slowBacklogRig returns a cluster whose standby reads slowly, and has much WAL left to replay.
func slowBacklogRig(t *testing.T) (r *rig, primary, standby string) {
	testenv.Root(t)
	testenv.Program(t, "strace")
	begin(t, true)
	r, primary, standby = remedyRig(t)
	r.asShop(primary, "CREATE TABLE acknowledged (t text)")
	r.settle(primary)
	r.armed()

	startup, err := r.Find(standby, "startup")
	r.must(err)
	r.slowReads(startup, replayDelay)
	for range backlogMB {
		r.sql(primary, shop, "SELECT pg_logical_emit_message(true, 'test', repeat('x', 1 << 20))")
	}
	return r, primary, standby
}

// awaitsSlowScan cuts the primary's power, and requires that the takeover waits for longer than 20 s.
func (r *rig) awaitsSlowScan(primary, standby string) {
	r.slowReads(r.PID(standby), scanDelay)
	if mode := r.status(standby).GetMode(); mode != "paired" {
		r.t.Fatalf("the cluster is %s before the failure", mode)
	}
	r.cutPower(primary)

	began := time.Now()
	r.untilStatus(standby, standby+" waits for its check", func(s *proto.StatusResponse) bool {
		return cluster.Self(s).AwaitsWALCheck()
	})
	r.untilStatus(standby, "the check ends", func(s *proto.StatusResponse) bool {
		return !cluster.Self(s).AwaitsWALCheck()
	})
	if took := time.Since(began); took < 20*time.Second {
		r.t.Fatalf("the check ended after %v, so the disk wasn't slow", took)
	}
}

func TestUncheckedWAL_LargeBacklogOnSlowDisk(t *testing.T) {
	r, a, b := slowBacklogRig(t)
	r.asShop(a, "INSERT INTO acknowledged VALUES ('after the backlog')")
	r.awaitsSlowScan(a, b)

	r.serves(b)
	if rows := r.sql(b, shop, "SELECT count(*) FROM acknowledged"); !slices.Equal(rows, []string{"1"}) {
		t.Errorf("%s has %v rows, want 1", b, rows)
	}
	if found := cluster.Self(r.status(b)).GetIntegrity(); found.GetDamage()+found.GetWithdrawn() != "" {
		t.Errorf("%s had a finding: %v", b, found)
	}
}

func TestCorruptWAL_AfterLargeBacklogOnSlowDisk(t *testing.T) {
	r, a, b := slowBacklogRig(t)
	r.commitCorruptRows(a, b)
	r.awaitsSlowScan(a, b)
	r.refusesToTakeOver(b)
}
