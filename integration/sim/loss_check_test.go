package sim

import (
	"time"

	"kineshim/internal/record"
)

// This file decides whether a loss of acknowledged writes is one that docs/understand/failures.md
// allows. It judges by the injected faults, never by what a node believes:
//
//   - A disk must have lost the writes.
//   - While the record relies on the other node, that one must have been unable to report its WAL
//     during the whole wait, and the promotion must be labeled as unverified.
//   - A solo primary must label its promotion if the other node was reporting more WAL.
//   - The other node must save the writes before its data is replaced; see checker.destroys.

// reportArrivesWithin is the time to observe a WAL position, and to send it to the other node.
const reportArrivesWithin = time.Second

// hasUsableCopy reports whether the node could serve its data, once it runs and is reachable.
func (m *machine) hasUsableCopy() bool {
	return m.pg.dir.complete && m.pg.dir.damage == intact && m.pg.noResources == 0 && m.writable() && !m.lost
}

// sampleReports notes which nodes can't report a usable copy to the other node at this moment.
func (c *checker) sampleReports() {
	for _, m := range c.w.machines[:2] {
		other := m.other()
		answers := m.runs() && m.pg.runs() && !m.pg.queryFaults.any()
		heard := other.runs() && c.w.linked(m, other)
		if !m.hasUsableCopy() || !answers || !heard {
			c.lastSilent[m] = c.w.now()
		}
	}

	a, b := c.w.a, c.w.b
	if !c.w.connected(a, b) {
		c.lastCut = c.w.now()
	}
	if c.reportsWAL(a) && c.reportsWAL(b) && a.pg.dir.tip == b.pg.dir.tip {
		c.lastInSync = c.w.now()
	}
}

// reportsWAL reports whether the other node has had the time to learn this one's WAL position.
func (c *checker) reportsWAL(m *machine) bool {
	return c.w.now()-c.lastSilent[m] > reportArrivesWithin
}

// proposesPromotion checks a node's decision to begin an epoch without an operator.
func (c *checker) proposesPromotion(m *machine, command record.Command) {
	c.readRecords()
	other := m.other()
	canCommit := command.Epoch == c.rec.Epoch
	if !canCommit || c.has(m) || !c.has(other) || !c.rec.Promotable(other.name) || !m.pg.up {
		return
	}

	notes := command.Notes()
	c.must(notes.UnverifiedPromotion, "%s lacks acknowledged writes, and doesn't label its promotion", m.name)
	c.must(!c.reportsWAL(other), "%s drops acknowledged writes, although %s reports them", m.name, other.name)

	waited := time.Duration(float64(c.w.now()-m.pg.startedAt) * m.clock.rate)
	c.must(waited >= c.w.timing.RestartWait,
		"%s drops acknowledged writes after waiting only %v for %s", m.name, waited, other.name)
}

// resumesWithLoss checks the promotion of a node that lacks acknowledged writes, if no label in the
// record has accounted for them yet.
func (c *checker) resumesWithLoss(m *machine) {
	other := m.other()

	epoch := c.rec.EpochState()
	lostSinceLabel := epoch.Phase == record.PhaseProvisional && epoch.LossyEpoch == c.rec.Epoch && m.pg.injured
	if lostSinceLabel {
		c.must(!c.reportsWAL(other), "%s drops acknowledged writes, although %s reports them", m.name, other.name)
		c.loses(m)
		return
	}

	c.must(m.pg.injured && !c.rec.Promotable(other.name),
		"%s is promoted in epoch %d without revision %d", m.name, c.rec.Epoch, c.w.wal[c.floor].revision)

	reachableSinceStart := max(c.lastSilent[other], c.lastCut) < m.pg.startedAt-reportArrivesWithin
	sameTimeline := other.pg.dir.timeline == c.rec.Timeline && other.pg.up && other.pg.pausedAt == 0
	c.loses(m)
	c.must(c.unsaved == 0 || !reachableSinceStart || !sameTimeline,
		"%s reuses revisions, although %s was reachable when it started", m.name, other.name)
}

// loses accepts that the primary continues without writes, although no operator has agreed.
func (c *checker) loses(primary *machine) {
	c.leavesUnsaved(primary)
	c.losses++
	c.acceptLoss(primary)
}

// leavesUnsaved notes the acknowledged writes that only the other node has. It must save them.
func (c *checker) leavesUnsaved(primary *machine) {
	log, survivor := c.w.wal, &primary.other().pg.dir
	newest := c.floor
	for !log.holds(survivor.tip, newest) {
		newest = log[newest].parent
	}
	if survivor.complete && !log.holds(primary.pg.dir.tip, newest) {
		c.unsaved = newest
	}
}

// copies checks the source of a rewind or a clone.
func (c *checker) copies(source, target *database) {
	onlyIntactCopy := source.dir.damage == pagesBeyondWAL && target.dir.complete && target.dir.damage == intact
	hasLostWrites := c.lastSaved != 0 && c.w.wal.holds(target.dir.tip, c.lastSaved)

	// postgres/DAMAGE.md: such a node waits for only one attempt to scrub the source.
	c.must(!onlyIntactCopy || !hasLostWrites || source.scrubFailed,
		"%s replaces the only intact copy by one with pages beyond its WAL", target.m.name)
}
