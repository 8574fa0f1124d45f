package sim

import (
	"slices"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

// Liveness is checked before the faults heal. The driver holds them as they are: none begins and
// none ends.

const (
	// noticeWithin is how long the cluster has to notice a fault before "armed" must be true.
	noticeWithin = 15 * second
	// failoverWithin is the limit for an armed cluster.
	failoverWithin = 20 * second
	// recoverWithin is the limit for any cluster that can serve, beside three times RestartWait. It
	// allows for a hung PostgreSQL being restarted, and for the retries of failed actions.
	recoverWithin = 45 * second
	// usableFsync is the slowest disk on which a cluster must be available.
	usableFsync = 250 * ms
)

// holdFaults runs f while no fault begins or ends. The schedule continues afterwards, delayed.
func (w *world) holdFaults(f func()) {
	var (
		events []event
		traps  []trap
	)
	began := w.now()
	w.locked(func() { events, traps, w.events, w.traps = w.events, w.traps, nil, nil })
	f()
	w.locked(func() {
		for _, e := range events {
			w.enqueue(e.at-began, e.do)
		}
		w.traps = append(w.traps, traps...)
	})
}

// checkArmedIsTrue cuts the power of a primary that reports armed, and requires a failover.
func (w *world) checkArmedIsTrue() {
	w.holdFaults(func() {
		w.sleep(noticeWithin)
		if !w.armed() || w.busy() {
			return
		}
		primary := w.primary()
		standby := primary.other()
		undetected := standby.pg.dir.damage == badTablePage && standby.pg.unread
		intermittent := standby.pg.flakyQueries > 0 || standby.pg.lateAnswers > 0
		if undetected || intermittent {
			return
		}
		w.say(faultLine, "%s reports armed, and loses power", primary.name)
		primary.powerOff()
		w.await("an armed cluster fails over", failoverWithin+20*max(standby.fsync, w.w.fsync), standby.writes())
		w.failovers++
		primary.powerOn()
	})
}

// busy reports whether an operator's command is in progress.
func (w *world) busy() bool {
	for _, m := range w.machines[:2] {
		if m.lost || m.status().GetBusy() != "" {
			return true
		}
	}
	return w.w.lost
}

// checkServesIfItCan requires a write if an in-sync node and another voter can communicate and write
// for long enough.
func (w *world) checkServesIfItCan() {
	w.holdFaults(func() {
		w.say(faultLine, "the faults are held: the cluster must serve if it can")
		written, limit := w.writes(), recoverWithin+3*w.timing.RestartWait
		ended := w.run(limit, func() bool { return written() || !w.canServe() })
		w.require(ended || w.stoppedWithRemedy(),
			"no write for %v, though an in-sync node and another voter can communicate and write", limit)
		if written() {
			w.recoveries++
		}
	})
}

// stoppedWithRemedy reports whether the outage is one that docs/understand/failures.md allows for a
// combination of faults: a primary that is unable to serve keeps the leadership, because it can't
// reach the standby. The status must report both the outage and the link, whose repair awaitRepair
// then tests.
func (w *world) stoppedWithRemedy() bool {
	primary, standby := w.primary(), w.primary().other()
	cannotServe := !primary.hasUsableCopy() || primary.pg.injured || primary.pg.queryFaults.any()
	if !cannotServe || !primary.leads() || w.connected(primary, standby) || !standby.runs() {
		return false
	}

	failing := slices.Concat(primary.report(), standby.report()).Where(health.Condition.Fails)
	reports := func(code health.Code) bool {
		return slices.ContainsFunc(failing, func(c health.Condition) bool { return c.Code == code && len(c.Remedy) > 0 })
	}
	return reports(health.DatastoreUnavailable) && reports(healthcode.MemberUnreachable)
}

// restoreIfInconsistent stands for the operator of a primary whose pages are newer than its WAL.
// If the standby can't follow it, the cluster must stay unarmed, so that the intact copy survives. If
// the standby had no copy, its clone has the same pages.
func (w *world) restoreIfInconsistent() {
	primary := w.primary()
	diverged := !w.wal.holds(primary.pg.dir.tip, primary.other().pg.dir.tip)
	standbyCannotHelp := diverged || w.check.onlyCopyDamaged
	if primary.pg.dir.damage == pagesBeyondWAL && primary.hasVerdict() && standbyCannotHelp {
		primary.restoreBackup()
	}
}

// canServe reports whether an intact node that the record relies on has a majority.
func (w *world) canServe() bool {
	votes := func(m *machine) bool {
		// A replacement votes only after a leader has added it and sent it the log.
		return m.runs() && m.newestRecord().Initialized() && !m.lost && m.writable() &&
			m.fsync <= usableFsync && !m.lossy && (!m.older || w.record().Level() == 1)
	}
	for _, m := range w.machines[:2] {
		db := m.pg
		intact := w.check.has(m) && db.dir.damage == intact && db.frozen == 0 && db.noResources == 0 &&
			!db.queryFaults.any()
		allowed := w.record().InSyncHas(m.name) && (m == w.primary() || !w.record().Paused)
		needsPrimarysWAL := m != w.primary() && db.snapshotPending()
		allowed = allowed && !m.awaitsLockedOutPrimary() && !needsPrimarysWAL
		for _, o := range w.machines {
			if o != m && intact && allowed && votes(m) && votes(o) && w.connected(m, o) {
				return true
			}
		}
	}
	return false
}

// awaitsLockedOutPrimary reports whether this standby hears of more WAL on a primary that it can't
// reach, and has had no time to catch up since its restart. docs/understand/failures.md lists that
// outage.
func (m *machine) awaitsLockedOutPrimary() bool {
	w, primary := m.w, m.other()
	lockedOut := primary == w.primary() && primary.runs() && w.linked(primary, m) && !w.linked(m, primary)
	caughtUp := w.check.lastInSync > m.pg.startedAt+w.catchUpTakes+2*reportArrivesWithin
	return lockedOut && primary.pg.depth() > m.pg.depth() && !caughtUp
}

// awaitRepair requires that a cluster whose faults have healed is armed in time, and then stays so.
func (w *world) awaitRepair() time.Duration {
	w.heal()
	healed := w.now()
	w.sleep(second) // a pause whose request timed out in a partition may still arrive
	for _, m := range w.machines[:2] {
		m.setPaused(false, 2*time.Minute)
	}
	w.await("armed after everything has healed", 2*time.Minute, func() bool {
		w.a.verifyIfAdvised()
		w.b.verifyIfAdvised()
		w.restoreIfInconsistent()
		return w.armed() && !w.busy()
	})
	return w.now() - healed
}
