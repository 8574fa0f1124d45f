package sim

import (
	"context"
	"strings"
	"time"

	pb "kineshim/proto"
)

// acknowledgeCorruptRecord leaves b with acknowledged writes that it can't replay.
func (w *world) acknowledgeCorruptRecord(lasts time.Duration) {
	w.b.suffer("corrupt-wal", lasts)
	w.require(w.b.pg.dir.damage == corruptRecord, "the WAL of b is intact")

	// The next acknowledgment may be for a write that b had stored before the fault.
	w.await("b has a record after the corrupt one", second, func() bool { return w.b.pg.depth() > w.b.pg.corruptAt })
	w.a.takesOver(second)
}

// loseToCorruptRecord also turns a off, and waits until b has refused to take over.
func (w *world) loseToCorruptRecord() {
	w.acknowledgeCorruptRecord(forever)
	epoch := w.record().Epoch
	off(w.a)

	w.await("b finds the damage", 10*second, w.b.hasVerdict)
	w.staysUnavailable(30 * second)
	w.require(w.record().Epoch == epoch, "b has begun an epoch")
}

func (m *machine) previewForce() *pb.PreviewForceResponse {
	preview, err := m.process.control.PreviewForce(context.Background(), &pb.PreviewForceRequest{Node: m.name})
	m.w.require(err == nil && preview.Possible, "PreviewForce() = %v, %v", preview, err)
	return preview
}

// forceNamingLoss requires that the preview has all that b can't replay, and that b then serves.
func (w *world) forceNamingLoss(lostRecords int32) {
	preview := w.b.previewForce()
	named := preview.LossBytes >= uint64(lostRecords)*recordBytes && strings.Contains(preview.Reason, "can't be replayed")
	w.require(named, "the preview doesn't name the loss of %d records: %v", lostRecords, preview)

	w.b.force(0)
	w.b.takesOver(10 * second)
}

// loseToUncheckedWAL turns a off while b has a corrupt record, and a fault that keeps it from finding that.
func (w *world) loseToUncheckedWAL(scanFault string) {
	w.b.suffer(scanFault, forever)
	w.acknowledgeCorruptRecord(forever)
	epoch := w.record().Epoch
	off(w.a)

	w.staysUnavailable(2 * time.Minute)
	w.require(w.record().Epoch == epoch && !w.b.hasVerdict(), "b has begun an epoch, or has a verdict")
	w.b.shows("shimctl promote b --force", "wait for the failover")
}

func (w *world) awaitsPrimaryWith(scanFault, reason string) {
	w.loseToUncheckedWAL(scanFault)
	w.b.shows(reason)

	on(w.a)
	w.a.takesOver(30 * second)
	w.requireNoLoss()
}

func (w *world) isForcedWith(scanFault string) {
	w.loseToUncheckedWAL(scanFault)
	preview := w.b.previewForce()
	w.require(!preview.LossKnown && strings.Contains(preview.Reason, "may be lost"), "the preview is %v", preview)

	w.b.force(0)
	w.b.takesOver(10 * second)
}

// takesOverByReplay turns a off while b has intact WAL that it hasn't replayed.
func (w *world) takesOverByReplay() {
	w.b.suffer("pause-replay", forever)
	w.await("b has unreplayed WAL", second, func() bool { return w.b.pg.replayed() < w.b.pg.received() })
	off(w.a)

	w.b.takesOver(3 * second)
	w.require(!w.b.hasVerdict(), "b has a verdict")
	w.requireNoLoss()
}

// previewAlone turns off a and the witness, and returns what b would lose. That must change nothing.
func (w *world) previewAlone() *pb.PreviewAloneResponse {
	off(w.a, w.w)
	w.sleep(10 * second)

	p := w.b.process
	preview, err := p.control.PreviewAlone(p.ctx, &pb.PreviewAloneRequest{})
	w.require(err == nil && preview.Possible, "PreviewAlone() = %v, %v", preview, err)
	w.require(w.b.pg.follows && !w.b.hasVerdict(), "the preview has frozen b, or given it a verdict")
	return preview
}

func (w *world) needsForceToServeAlone(because string) {
	preview := w.previewAlone()
	w.require(!preview.Safe && strings.Contains(preview.Reason, because), "the preview is %v", preview)

	p := w.b.process
	r, err := p.control.ServeAlone(p.ctx, &pb.ServeAloneRequest{Confirm: preview.Confirm})
	w.require(err == nil && strings.Contains(r.Reason, "--force"), "ServeAlone() = %v, %v; want a refusal", r, err)

	w.b.isAloneByForce()
}

func (m *machine) isAloneByForce() {
	m.w.require(m.serveAlone(), "%s refuses to serve alone", m.name)
	m.takesOver(time.Minute)
	m.w.replaceAll()
}

var corruptWALScenarios = []scenario{
	{"a standby with a corrupt record waits for the primary", func(w *world) {
		w.loseToCorruptRecord()
		on(w.a)
		w.a.takesOver(10 * second)
		w.a.rearms()
		w.requireNoLoss()
	}},
	{"a standby with a corrupt record still waits after its restart", func(w *world) {
		w.loseToCorruptRecord()
		off(w.b)
		on(w.b)
		w.staysUnavailable(time.Minute)

		on(w.a)
		w.a.takesOver(10 * second)
		w.requireNoLoss()
	}},
	{"a switchover to a standby with a corrupt record fails", func(w *world) {
		w.acknowledgeCorruptRecord(forever)
		w.b.promote()
		w.await("b finds the damage", 5*second, w.b.hasVerdict)

		w.a.takesOver(5 * second)
		w.a.rearms()
		w.requireNoLoss()
	}},
	{"a standby with a corrupt record is forced", func(w *world) {
		w.loseToCorruptRecord()
		w.b.shows("shimctl promote b --force", "init --from")
		w.forceNamingLoss(2)
	}},
	{"a restarted standby with a corrupt record is forced", func(w *world) {
		w.loseToCorruptRecord()
		off(w.b)
		on(w.b)
		w.staysUnavailable(10 * second)
		w.forceNamingLoss(2)
	}},
	{"a standby with a corrupt record dies while it is forced", func(w *world) {
		w.loseToCorruptRecord()
		w.w.slowDisk(100 * ms)
		w.b.force(0)
		w.catch("b has logged its promotion", func() bool { return w.b.newestRecord().Primary == w.b.name })
		w.b.suffer("kill", ms)

		w.staysUnavailable(20 * second)
		w.b.shows("shimctl serve --accept-loss")
		w.b.acceptLoss()
		w.b.takesOver(10 * second)
	}},
	{"a forced promotion that finds a corrupt record asks again", func(w *world) {
		w.a.setPaused(true, 0)
		w.await("failover is paused", 5*second, func() bool { return w.record().Paused })
		w.acknowledgeCorruptRecord(forever)
		off(w.a)
		w.staysUnavailable(20 * second)

		w.b.force(0)
		w.await("b finds the damage", 5*second, w.b.hasVerdict)
		w.stays("a is the primary", 5*second, func() bool { return w.primary() == w.a })
		w.forceNamingLoss(2)
	}},
	{"a standby whose scan fails waits for the primary", func(w *world) {
		w.awaitsPrimaryWith("failing-wal-scan", "too many open files")
	}},
	{"a standby whose scan hangs waits for the primary", func(w *world) {
		w.awaitsPrimaryWith("hung-wal-scan", "is still being checked")
	}},
	{"a standby whose scan fails is forced", func(w *world) { w.isForcedWith("failing-wal-scan") }},
	{"a standby whose scan hangs is forced", func(w *world) { w.isForcedWith("hung-wal-scan") }},
	{"a standby whose scan hangs yields to a primary that only the witness reaches", func(w *world) {
		w.loseToUncheckedWAL("hung-wal-scan")
		w.cutBetween(w.a, w.b)
		on(w.a)
		w.a.takesOver(time.Minute)
		w.require(w.check.losses == 0, "writes were lost")
	}},
	{"a standby whose scan fails takes over once it has replayed", func(w *world) {
		w.b.suffer("failing-wal-scan", forever)
		w.takesOverByReplay()
	}},
	{"a standby whose scan hangs takes over once it has replayed", func(w *world) {
		w.b.suffer("hung-wal-scan", forever)
		w.takesOverByReplay()
	}},
	{"a standby withdraws its finding about a record that it replays", func(w *world) {
		w.b.change(func() { w.b.pg.misreadsWAL = true })
		w.takesOverByReplay()
		w.b.change(func() { w.b.pg.misreadsWAL = false })

		withdrawn := w.b.status().Member("b").GetState().GetIntegrity().GetWithdrawn()
		w.require(strings.Contains(withdrawn, "can't be replayed"), "the withdrawn finding is %q", withdrawn)
	}},
	{"serve --alone needs no force with intact WAL", func(w *world) {
		w.b.suffer("pause-replay", forever)
		w.a.takesOver(second)
		preview := w.previewAlone()
		w.require(preview.Safe && preview.Reason == "", "the preview is %v", preview)
	}},
	{"serve --alone finds a corrupt record", func(w *world) {
		w.acknowledgeCorruptRecord(forever)
		w.needsForceToServeAlone("can't be replayed")
	}},
	{"serve --alone needs force if its scan hangs", func(w *world) {
		w.b.suffer("hung-wal-scan", forever)
		w.acknowledgeCorruptRecord(forever)
		w.needsForceToServeAlone("can't be checked")
	}},
	{"serve --alone accepts a corrupt record that is known", func(w *world) {
		w.loseToCorruptRecord()
		off(w.w)
		w.sleep(10 * second)
		w.b.isAloneByForce()
	}},
	{"a standby receives a corrupt record again, and takes over", func(w *world) {
		w.acknowledgeCorruptRecord(second)
		w.b.keepsData(20 * second)

		off(w.a)
		w.b.takesOver(5 * second)
		w.requireNoLoss()
	}},
}
