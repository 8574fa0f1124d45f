package sim

import "time"

// This file has the faults in which a disk loses WAL. loss_check_test.go judges their outcome.

// shortenWAL drops the newest acknowledged write, as a disk with a volatile cache may.
func shortenWAL(w *world, d *dataDir) { dropRecords(w, d, 1) }

// dropRecords ends the WAL so many records before the newest acknowledged one.
func dropRecords(w *world, d *dataDir, records int32) {
	d.tip = w.wal.at(d.tip, max(d.timelineStart(), w.wal[w.check.floor].depth-records))
}

// walLoss returns an injector that interrupts a node, which then lacks its last WAL records.
func walLoss(interrupt func(*machine), leaves defect) injector {
	return func(m, _ *machine, _ time.Duration) func() {
		if !m.mayLoseWAL() {
			return nil
		}

		interrupt(m)
		m.damage(func(w *world, d *dataDir) {
			if d.damage == intact {
				d.damage, d.pagesAt = leaves, d.tip
			}
			w.check.onlyCopyDamaged = d.damage == pagesBeyondWAL && !m.other().pg.dir.complete
			dropRecords(w, d, pick[int32](w.rng, 1, 1, 2, 5))
			w.say(faultLine, "the WAL of %s now ends at %v", m.name, d.lsn(m.pg.depth()))
		})
		return m.powerOn
	}
}

// mayLoseWAL keeps the fault within the manual's promises, which assume that only one disk loses
// data.
func (m *machine) mayLoseWAL() bool {
	w, other := m.w, m.other()
	upgrades := m.pg.next.exists || other.pg.next.exists
	otherIsIntact := !other.pg.injured && other.pg.dir.damage == intact && !other.lost
	earlierLoss := w.check.unsaved != 0 || w.check.mayForce
	if !m.pg.dir.complete || upgrades || !otherIsIntact || earlierLoss {
		return false
	}

	// Once a rebuild is permitted, the standby no longer counts as a copy.
	if other.process != nil {
		if s := other.process.agent.State(); s.Rebuilds() {
			return false
		}
	}
	return true
}
