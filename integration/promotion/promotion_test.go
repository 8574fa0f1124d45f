package promotion

import (
	"context"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"kineshim/integration/lab/testnet"
	"kineshim/internal/fsutil"
	"kineshim/postgres"
	"kineshim/postgres/datadir"
	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/statedir"
	"kineshim/postgres/timelines"
	"kineshim/testkit/testenv"
)

func TestMain(m *testing.M) { Main(m) }

const (
	spareFiles = timelines.KeepRetired + 4
	retired    = "????????0000000000000000"
)

var recycleAtOnce = WithSettings(map[string]string{"wal_keep_size": "0"})

// rig is a primary, and a synchronous standby that has its own disk and spare WAL files.
type rig struct {
	t    *testing.T
	ctx  context.Context
	disk *testnet.Disk
	a, b *Node
	// rows have been acknowledged.
	rows int
}

func newRig(t *testing.T) *rig {
	testenv.Long(t, "promotion-test")
	testenv.Root(t)
	r := &rig{t: t, ctx: Context(t)}
	network, err := testnet.New()
	Check(t, "network", err)
	t.Cleanup(func() { Check(t, "remove the disk", network.Close()) })
	r.disk, err = network.AddDisk("b", 1<<30)
	Check(t, "disk", err)
	portA, portB := testenv.Port(t), testenv.Port(t)
	r.a = NewNode(t, portA, portB).WithData(r.ctx)
	r.b = NewNode(t, portB, portA, recycleAtOnce, r.onDisk)
	r.a.StartPrimary(r.ctx, 1)
	r.a.SQL(r.ctx, `CREATE TABLE acknowledged (n int)`)
	Check(t, "clone", r.b.Clone(r.ctx, "", nil))
	Check(t, "start", r.b.Start(r.ctx, nil))
	r.follow()
	r.write(r.a, spareFiles)
	r.checkpoint()
	r.write(r.a, 1) // only the WAL has this row, in a recycled file
	return r
}

func (r *rig) onDisk(c *postgres.Config) {
	c.StateDir = r.disk.Path
	c.DataDir = filepath.Join(r.disk.Path, "pgdata")
}

func (r *rig) follow() {
	Check(r.t, "follow", r.b.Follow(r.ctx))
	Check(r.t, "disconnect solo", r.a.DisconnectSolo(r.ctx))
	_, err := r.a.ProveSync(r.ctx)
	Check(r.t, "prove synchronous", err)
}

func (r *rig) checkpoint() {
	r.a.SQL(r.ctx, `CHECKPOINT`)
	lsn, err := r.a.ProveSync(r.ctx)
	Check(r.t, "prove synchronous", err)
	r.b.AwaitReplayed(r.ctx, lsn)
	r.b.SQL(r.ctx, `CHECKPOINT`)
}

// write commits a row in each of the next segments.
func (r *rig) write(primary *Node, segments int) {
	for range segments {
		primary.SQL(r.ctx, `SELECT pg_switch_wal(); INSERT INTO acknowledged VALUES (1)`)
		r.rows++
	}
}

func (r *rig) checkRows(n *Node) {
	if got := n.Value(r.ctx, `SELECT count(*) FROM acknowledged`); got != fmt.Sprint(r.rows) {
		r.t.Fatalf("%s of %d acknowledged rows", got, r.rows)
	}
}

// files counts the standby's WAL files that match.
func (r *rig) files(pattern string) int {
	names, err := filepath.Glob(filepath.Join(r.b.Dir.WALDir(), pattern))
	Check(r.t, "list WAL", err)
	return len(names)
}

// await polls much faster than testenv.Until, to catch a step that lasts a few flushes.
func (r *rig) await(reached func() bool) {
	for !reached() {
		Check(r.t, "wait for the step", r.ctx.Err())
		time.Sleep(50 * time.Microsecond)
	}
}

// retire does the first renames of a promotion.
func (r *rig) retire(atMost int) {
	end, err := r.b.Freeze(r.ctx)
	Check(r.t, "freeze", err)
	spares, err := r.b.History.Spares(2, end, datadir.WALSegmentMB<<20)
	Check(r.t, "find spares", err)
	if len(spares) <= timelines.KeepRetired {
		r.t.Fatalf("only %d spare files", len(spares))
	}
	for _, spare := range spares[:min(atMost, len(spares))] {
		Check(r.t, "retire", spare.Retire())
	}
}

func (r *rig) syncNames() { Check(r.t, "sync", statedir.SyncDir(r.b.Dir.WALDir())) }

// promoteUntil returns as soon as the promotion has created a file.
func (r *rig) promoteUntil(pattern string) {
	_, err := r.b.Freeze(r.ctx)
	Check(r.t, "freeze", err)
	b := r.b
	done := make(chan error, 1)
	go func() {
		_, _, err := b.Promote(r.ctx, 2)
		done <- err
	}()
	r.t.Cleanup(func() { r.t.Logf("the promotion's result: %v", <-done) })
	r.await(func() bool { return r.files(pattern) > 0 })
}

// serveUntil promotes, commits, and returns once few enough retired files are left.
func (r *rig) serveUntil(left int) {
	r.b.MakePrimary(r.ctx, 2)
	r.write(r.b, 1)
	r.await(func() bool { return r.files(retired) <= left })
}

// cutPower discards all that the standby hasn't flushed, and starts it again.
func (r *rig) cutPower() {
	Check(r.t, "cut the power", r.disk.Break())
	r.t.Logf("stop without a disk: %v", r.b.Close(r.ctx))
	Check(r.t, "remount", r.disk.Remount())
	r.t.Logf("%d retired files after the power cut", r.files(retired))
	r.b = NewNode(r.t, testenv.Port(r.t), r.a.Config.Port, recycleAtOnce, r.onDisk)
	Check(r.t, "start", r.b.Start(r.ctx, nil))
}

func TestPromote_SurvivesPowerCutAtEachStep(t *testing.T) {
	for name, reach := range map[string]func(*rig){
		"one rename on the disk": func(r *rig) {
			r.retire(1)
			r.syncNames()
		},
		"all renames in memory": func(r *rig) { r.retire(2 * spareFiles) },
		"all renames on the disk": func(r *rig) {
			r.retire(2 * spareFiles)
			r.syncNames()
		},
		"first segment of the timeline": func(r *rig) { r.promoteUntil("0000000300000000000000[^0]?") },
		"history file":                  func(r *rig) { r.promoteUntil("00000003.history") },
		"first commit":                  func(r *rig) { r.serveUntil(2 * spareFiles) },
		"pruned":                        func(r *rig) { r.serveUntil(timelines.KeepRetired) },
		"partly recycled":               func(r *rig) { r.serveUntil(timelines.KeepRetired - 2) },
		"commits in recycled files": func(r *rig) {
			r.serveUntil(0)
			r.write(r.b, 3)
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			Check(t, "stop the primary", r.a.StopImmediate(r.ctx))
			reach(r)
			r.cutPower()
			r.b.MakePrimary(r.ctx, 3)
			r.b.SQL(r.ctx, `CHECKPOINT`)
			r.write(r.b, 2)
			r.checkRows(r.b)
			if n := r.files(retired); n > 0 {
				t.Errorf("a checkpoint left %d retired files", n)
			}
		})
	}
}

// The peer begins the timeline that the standby would have begun.
func TestPromote_AbandonedStandbyFollowsAgain(t *testing.T) {
	r := newRig(t)
	r.retire(2 * spareFiles)
	r.syncNames()
	r.cutPower()
	Check(t, "stop", r.a.StopImmediate(r.ctx))
	r.a.StartPrimary(r.ctx, 2)
	r.follow()
	r.checkpoint()
	if n := r.files(retired); n > 0 {
		t.Errorf("a restartpoint left %d retired files", n)
	}
	r.write(r.a, 3)
	r.cutPower()
	r.b.MakePrimary(r.ctx, 3)
	r.checkRows(r.b)
}

func TestPromote_SavesFlushesUnlessDiskIsNearlyFull(t *testing.T) {
	flushes := func(freeBytes int64) int {
		r := newRig(t)
		r.b.Dir.Space = func(string) (fsutil.Usage, error) { return fsutil.Usage{Free: freeBytes}, nil }
		_, err := r.b.Freeze(r.ctx)
		Check(t, "freeze", err)
		before, err := r.disk.Flushes()
		Check(t, "count", err)
		_, _, err = r.b.Promote(r.ctx, 2)
		Check(t, "promote", err)
		after, err := r.disk.Flushes()
		Check(t, "count", err)
		return after - before
	}
	usual, nearlyFull := flushes(1<<30), flushes(32<<20)
	t.Logf("%d flushes, and %d on a nearly full disk", usual, nearlyFull)
	if usual > nearlyFull-2*timelines.KeepRetired {
		t.Error("too few flushes were saved")
	}
}

func TestPromote_FormerPrimaryIsRewound(t *testing.T) {
	r := newRig(t)
	r.checkpoint() // the new primary keeps no earlier segment
	FailOverWithTail(t, r.ctx, r.a, r.b)
	Check(t, "rewind", r.a.Rewind(r.ctx, nil))
	Check(t, "start", r.a.Start(r.ctx, nil))
	Check(t, "follow", r.a.Follow(r.ctx))
	CheckRejoined(t, r.ctx, r.a, r.b)
	r.checkRows(r.a)
}
