package diskfaults

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"kineshim/failover/report"
	"kineshim/integration/harness/cluster"
	"kineshim/proto"
	"kineshim/testkit/testenv"
)

// A standby only reads the key leases when it starts, scrubs or takes over.
func TestTakeover_YieldsIfItCannotServe(t *testing.T) {
	begin(t, false)
	r := armedRig(t)
	a := r.primary()
	b := cluster.Other(a)
	r.verifyAndArm() // so that the scrubs that follow a start are over
	damagePage := r.settledPage(a, leaseTable)
	r.put(a, "last", "acknowledged")
	r.evictBuffers(b)
	epoch := r.status(a).GetEpoch()
	c := r.newTrial(b)
	c.file = damagePage(b, zeroed, pageBytes)
	stopAsking := r.keepAsking()
	r.must(r.KillNode(a))
	r.untilStatus(b, b+" takes over, and finds the damage", func(s *proto.StatusResponse) bool {
		if cluster.Self(s).GetGateOpen() {
			t.Fatalf("%s serves", b)
		}
		return s.GetEpoch() > epoch && isDamaged(s)
	})

	r.must(r.Start(r.ctx, a))
	r.serves(a)
	if c.settle(); !c.repaired {
		t.Errorf("%s was not repaired", b)
	}
	c.compareAll()
	stopAsking()
	if hasLostWrites(r.status(a)) || hasLostWrites(r.status(b)) {
		t.Error("a node reports lost writes")
	}
}

func TestStandby_IsNotArmedIfItWouldRefuseWrites(t *testing.T) {
	begin(t, true)
	// Writes are refused below 5% of free space, and commits stop waiting for the standby below 32 MB.
	const leaveBytes = 45 << 20
	r, leaveFree := smallStandbyRig(t)
	leaveFree(leaveBytes)
	for _, node := range cluster.DataNodes {
		r.reports(node, cluster.TakeoverLacks(cluster.B, report.NeedSpace))
	}
	leaveFree(500 << 20)
	r.armed()
}

// smallStandbyRig returns a cluster whose standby has a disk of its own, and a function that fills it.
func smallStandbyRig(t *testing.T) (r *rig, leaveFree func(bytes int64)) {
	testenv.RootWith(t, testenv.SysAdmin)
	dir := clusterDir(t)
	disk := filepath.Join(dir, cluster.B)
	must(t, os.Mkdir(disk, 0o755))
	must(t, unix.Mount("kineshim", disk, "tmpfs", 0, "size=1200m,mode=755"))
	unmount := func() { _ = unix.Unmount(disk, unix.MNT_DETACH) } // fails the second time
	t.Cleanup(func() { unmount(); os.RemoveAll(dir) })
	r = newRig(t, dir)
	r.spent = true
	t.Cleanup(func() {
		if !t.Failed() { // otherwise the log is needed
			unmount()
		}
	})

	return r, func(bytes int64) {
		filler, err := os.Create(filepath.Join(disk, "filler"))
		r.must(err)
		defer filler.Close()
		var space unix.Statfs_t
		r.must(unix.Statfs(disk, &space))
		r.must(unix.Fallocate(int(filler.Fd()), 0, 0, int64(space.Bavail)*int64(space.Bsize)-bytes))
	}
}
