package lab

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"

	"kineshim/integration/harness/audit"
	"kineshim/integration/harness/cluster"
	"kineshim/internal/health/healthcode"
	"kineshim/proto"
)

var diskRows = []Row{
	{"30", "disk nearly full on A", "warn, then switch over before PostgreSQL panics", "B", func(t *Trial) {
		began := t.Fault("disk-nearly-full", t.A)
		t.Serves(t.B)
		t.reports(t.B, diskNearlyFull(t.A))
		t.PauseAtMost(began, stallAtMost)
		t.noErrorsSince(began)
		t.OnlyServes(t.B, severalLeases)

		t.refusesWrites(t.Do("B's disk is nearly full too", func() error { return t.Net.Disk(t.B).Fill(leaveLess) }))
		t.Run(aWhile)
		if p := t.Primary(t.ctx); p != t.B {
			t.Failf("%q serves: the role went to a disk that is no better", p)
		}
		t.readsContinue(aWhile)
		// The primary's disk comes first: if the other one had free space earlier, the role would
		// move, and the following steps check the current primary.
		t.Do("free space on B", t.Net.Disk(t.B).Empty)
		t.says(t.B, t.B, "ok")
		t.Heal("disk-nearly-full", t.A)
		t.AnyServes()
	}},
	{"31", "disk full on B", "solo, alarm", soloA, func(t *Trial) {
		began := t.Fault("disk-full", t.B)
		t.Mode(t.A, "solo")
		t.reports(t.A, diskIsFull(t.B))
		t.OnlyServes(t.A, 2*severalLeases)
		t.Mode(t.A, "solo")
		t.PauseAtMost(began, stallAtMost)
		t.Heal("disk-full", t.B)
		t.armedWith(t.A)
	}},
	// Raft's file may have spare pages, so with a full disk the cluster stays paired, and a
	// switchover still works. With a read-only disk it goes solo at once.
	{"32", "disk full on W", "W stops voting cleanly, alarm", "A", func(t *Trial) {
		t.Do("W's disk is full", func() error { return t.Net.Disk(t.W).Fill(0) })
		t.OnlyServes(t.A, aWhile)
		t.unarmedFor(t.A, "could not vote")
		t.switchOver()
		t.stillRuns(t.W)
		t.Do("free space", t.Net.Disk(t.W).Empty)
		t.Armed()

		began := t.Fault("disk-read-only", t.W)
		t.Mode(t.AnyServes(), "solo")
		t.logs(t.W, "read-only file system")
		t.stillRuns(t.W)
		t.Logf("the witness says: %s", t.lastLine(t.W, "read-only file system"))
		t.says(t.AnyServes(), t.W, "not writable")
		t.OnlyServes(t.AnyServes(), aWhile)
		t.PauseAtMost(began, stallAtMost)
		t.Heal("disk-read-only", t.W)
	}},
	{"33", "slow disk on A", "switch over if it lasts", aOrB, nil},
	{"34", "slow disk on B", "tolerate, then solo", soloA, nil},
	// While A's disk is not writable, the cluster must not rely on A, whether or not its processes
	// are restarted.
	{"35", "A's disk remounted read-only, or EIO on fsync",
		"write probe fails; B; the disk is not reused blindly", "B", func(t *Trial) {
			for _, kind := range []string{"disk-read-only", "disk-broken"} {
				p := t.AnyServes()
				other := cluster.Other(p)
				began := t.Fault(kind, p)
				t.Serves(other)
				t.PauseAtMost(began, probedAtMost)
				t.OnlyServes(other, severalLeases)
				t.Mode(other, "solo")
				t.restart(p)
				t.OnlyServes(other, severalLeases)
				t.Mode(other, "solo")
				t.Heal(kind, p)
				t.armedWith(other)
			}
		}},
	{"74", "no free inodes on A; on all three", "as a full disk; reads continue through a checkpoint and restarts", "B",
		inodesRunOut},
}

// restart kills all of a node's processes and starts them again.
func (t *Trial) restart(node string) {
	t.Do("restart "+node, func() error { return t.KillNode(node) })
	t.Start(node)
}

func (t *Trial) stillRuns(node string) {
	if !t.Running(node) {
		t.Failf("%s exited because of its disk", node)
	}
}

// noErrorsSince checks that clients have seen no errors since an instant, as expected of an orderly
// switchover. A switchover closes the connections to the virtual address, which fails any request
// on them (docs/understand/limits.md), so one such error per client isn't counted.
func (t *Trial) noErrorsSince(since time.Time) {
	cut := map[int]bool{}
	for _, e := range t.Load.Entries() {
		ended := e.Endpoint == VIP && e.Code == codes.Unavailable.String() &&
			strings.Contains(e.Error, "error reading from server: ")
		switch {
		case e.End < t.Load.At(since) || e.Code == "":
		case ended && !cut[e.Worker]:
			cut[e.Worker] = true
		default:
			t.Failf("the switchover was orderly, but %s at %s failed: %s", e.Op, e.Endpoint, e.Error)
		}
	}
}

// refusesWrites waits until clients get an out-of-space error.
func (t *Trial) refusesWrites(since time.Time) {
	t.Until("writes are refused for want of room", serveWithin, func(context.Context) string {
		met := audit.Measure(t.Load.Entries(), "", t.Load.At(since), t.Load.Now()).WriteErrors
		if met[codes.ResourceExhausted.String()] == 0 {
			return fmt.Sprintf("errors: %v", met)
		}
		return ""
	})
}

// readsContinue waits until a read that starts after the call is answered.
func (t *Trial) readsContinue(within time.Duration) {
	from := t.Load.Now()
	t.untilTrue("a read is answered", within, func() bool {
		return slices.ContainsFunc(t.Load.Entries(), func(e audit.Entry) bool {
			return e.Start >= from && !e.Op.Writes() && e.Outcome == audit.Acknowledged
		})
	})
}

// fewInodes is between two thresholds: below 1,228 of 16,384, the role moves to the other node; at
// a lower one, writes are refused.
const fewInodes = 1000

// inodesRunOut: the disks have plenty of free bytes throughout.
func inodesRunOut(t *Trial) {
	for _, node := range cluster.DataNodes { // or the node would remove it, and have inodes again
		t.Must(os.RemoveAll(filepath.Join(t.Net.Disk(node).Path, "pgdata.previous")))
	}
	began := t.Do("A's disk has few inodes left", func() error { return t.Net.Disk(t.A).FillInodes(fewInodes) })
	t.Serves(t.B)
	t.says(t.B, t.A, "inodes free")
	t.PauseAtMost(began, stallAtMost)

	began = time.Now()
	for _, host := range cluster.Nodes {
		t.Do("no inodes are left at "+host, func() error { return t.Net.Disk(host).FillInodes(0) })
	}
	t.refusesWrites(began)
	t.reports(t.B, diskIsFull(t.B))
	if _, err := t.SQL(t.B, "CHECKPOINT"); err != nil { // it creates files, and PostgreSQL exits if it can't
		t.Failf("checkpoint: %v", err)
	}
	t.readsContinue(serveWithin)
	for _, host := range []string{t.W, t.B} {
		t.restart(host)
		t.readsContinue(serveWithin)
	}
	for _, host := range []string{t.B, t.A, t.W} {
		t.Do("files are removed at "+host, t.Net.Disk(host).Empty)
	}
	t.AnyServes()
	t.Armed()
}

func diskNearlyFull(node string) cluster.Check { return lacksSpace(node, false) }
func diskIsFull(node string) cluster.Check     { return lacksSpace(node, true) }

// lacksSpace requires that disk_trouble fails for a data node because of its free space alone.
func lacksSpace(node string, full bool) cluster.Check {
	return func(s *proto.StatusResponse) string {
		state := s.Member(node).GetState()
		if state.GetDiskFailing() || state.GetDiskFull() != full {
			return fmt.Sprintf("the disk of %s: %q; want full: %t", node, state.GetDiskTrouble(), full)
		}
		return cluster.Failing(healthcode.DiskTrouble, node)(s)
	}
}
