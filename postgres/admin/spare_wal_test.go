package admin_test

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"testing"
	"time"

	"kineshim/internal/disk"
	"kineshim/internal/fsutil"
	"kineshim/postgres"
	"kineshim/postgres/admin"
	"kineshim/postgres/datadir"
	. "kineshim/postgres/pgfixture"
	"kineshim/testkit/testenv"
)

// What the WAL can take without stopping applications, in MB.
const plenty, little = 10_000, 300

// walRig runs a server's WAL limit, with a given time and free space.
type walRig struct {
	*Node
	ctx   context.Context
	limit admin.WALLimit
	now   time.Time
}

func (r *walRig) walMB() int {
	files, err := os.ReadDir(r.Dir.WALDir())
	Check(r.T, "list the WAL", err)
	return len(files) * datadir.WALSegmentMB
}

func (r *walRig) run(d time.Duration, shareMB int) {
	r.T.Helper()
	r.Dir.Space = func(string) (fsutil.Usage, error) {
		usage := fsutil.Usage{Total: 24 << 30}
		usage.Free = disk.Of(usage).ResumeMark() + int64(shareMB-r.walMB())<<20
		return usage, nil
	}
	for end := r.now.Add(d); r.now.Before(end); r.now = r.now.Add(2 * time.Second) {
		Check(r.T, "adjust", r.AdjustWAL(r.ctx, &r.limit, r.now))
	}
}

// write commits a row in each segment.
func (r *walRig) write(megabytes int) {
	r.SQL(r.ctx, fmt.Sprintf(`DO $$ BEGIN FOR i IN 1..%d LOOP
		INSERT INTO t VALUES (i); PERFORM pg_switch_wal(); COMMIT; END LOOP; END $$`, megabytes/datadir.WALSegmentMB))
}

func (r *walRig) expectSlot(when string, lost bool) {
	r.T.Helper()
	if !lost {
		r.SQL(r.ctx, `CHECKPOINT`) // applies the limit
	}
	if r.MustObserve(r.ctx).SlotLost != lost {
		r.T.Fatalf("%s: SlotLost = %v", when, !lost)
	}
}

func (r *walRig) spareMB() int {
	megabytes, err := strconv.Atoi(r.Value(r.ctx,
		`SELECT sum(size)::bigint >> 20 FROM pg_ls_waldir() WHERE name > pg_walfile_name(pg_current_wal_lsn())`))
	Check(r.T, "measure the spare WAL", err)
	return megabytes
}

func (r *walRig) leave(primary *walRig) {
	Check(r.T, "stop", r.StopImmediate(r.ctx))
	Check(r.T, "solo", primary.ConnectSolo(r.ctx))
}

func (r *walRig) rejoin(primary *walRig) {
	r.T.Helper()
	Check(r.T, "start", r.Start(r.ctx, nil))
	Check(r.T, "check upstream", r.CheckUpstream(r.ctx))
	Check(r.T, "follow", r.Follow(r.ctx))
	Check(r.T, "disconnect solo", primary.DisconnectSolo(r.ctx))
	_, err := primary.ProveSync(r.ctx)
	Check(r.T, "prove synchronous", err)
	r.awaitRows(primary)
}

func (r *walRig) awaitRows(primary *walRig) {
	const count = `SELECT count(*) FROM t`
	want := primary.Value(r.ctx, count)
	conn := r.Session(r.ctx, postgres.Database)
	testenv.Until(r.T, "the standby has all rows", func() bool { return Value(r.T, r.ctx, conn, count) == want })
}

func TestSpareWAL_GivesWayToApplications(t *testing.T) {
	testenv.Long(t, "long-test")
	ctx := Within(t, 10*time.Minute)
	primary, standby := Pair(t, ctx, func(c *postgres.Config) {
		c.Applications = []postgres.Application{{Database: "shop", User: "shop", Connections: 1}}
	})
	a, b := &walRig{Node: primary, ctx: ctx, now: time.Now()}, &walRig{Node: standby, ctx: ctx, now: time.Now()}
	a.SQL(ctx, `CREATE TABLE t (n int)`)

	t.Log("the slot keeps its WAL, unless that is all that can give way")
	a.run(time.Minute, little)
	Check(t, "recycled WAL", awaitSetting(ctx, a.Server, "max_wal_size", "256MB"))
	Check(t, "a connected standby", awaitSetting(ctx, a.Server, "max_slot_wal_keep_size", "1536MB"))
	b.leave(a)
	a.run(time.Minute, plenty)
	a.write(440)
	a.run(8*time.Second, little)
	a.expectSlot("a brief shortage", false)
	a.run(time.Minute, 1000)
	a.expectSlot("enough space for the slot", false)

	a.SQL(ctx, `SELECT pg_create_logical_replication_slot('upgrade', 'pgoutput')`)
	a.run(time.Minute, little)
	a.expectSlot("a major upgrade", false)
	if own, err := a.OwnUsage(ctx); err != nil || own.RetainedBytes < 400<<20 || own.WALBytes < own.RetainedBytes {
		t.Errorf("OwnUsage() = %+v, %v; want about 440 MB of retained WAL", own, err)
	}
	a.SQL(ctx, `SELECT pg_drop_replication_slot('upgrade')`)
	a.run(time.Minute, plenty)
	b.rejoin(a)

	t.Log("both servers delete recycled WAL, without any writes")
	a.SQL(ctx, `CHECKPOINT; INSERT INTO t VALUES (0)`)
	b.awaitRows(a)
	b.SQL(ctx, `CHECKPOINT`)
	for _, r := range []*walRig{a, b} {
		before := r.walMB()
		r.run(10*time.Second, little)
		if after := r.walMB(); before < 400 || after > 360 {
			t.Errorf("the WAL went from %d to %d MB, want from over 400 to under 360", before, after)
		}
	}
	if got := a.spareMB(); got != 256 {
		t.Errorf("%d MB of recycled WAL, want 256", got)
	}
	a.write(300) // beyond the deleted files

	t.Log("the standby catches up within the lowest limit")
	b.leave(a)
	a.write(200)
	a.run(time.Minute, 0)
	Check(t, "the slot's limit", awaitSetting(ctx, a.Server, "max_slot_wal_keep_size", "256MB"))
	Check(t, "the rewind's WAL", awaitSetting(ctx, a.Server, "wal_keep_size", "64MB"))
	a.expectSlot("200 MB behind", false)
	b.rejoin(a)

	t.Log("beyond it, the slot gives way, and the standby is cloned")
	b.leave(a)
	a.run(time.Minute, plenty)
	a.write(440)
	a.run(3*time.Minute, little)
	a.expectSlot("a lasting shortage", true)
	if got := a.walMB(); got > 540 {
		t.Errorf("%d MB of WAL, want at most twice 256", got)
	}
	Check(t, "clone", b.Clone(ctx, "", nil))
	Check(t, "ensure slot", a.EnsureSlot(ctx))
	b.rejoin(a)
}
