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
	{"a standby receives a corrupt record again, and takes over", func(w *world) {
		w.acknowledgeCorruptRecord(second)
		w.b.keepsData(20 * second)

		off(w.a)
		w.b.takesOver(5 * second)
		w.requireNoLoss()
	}},
}
