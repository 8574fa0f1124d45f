package sim

import (
	"fmt"
	"reflect"
	"sync/atomic"
	"time"

	"kineshim/failover/decide"
	"kineshim/internal/record"
)

// checker checks safety from outside: nothing in the world reads what it remembers. world.mu guards
// it, except for must and violation.
type checker struct {
	w   *world
	bad *atomic.Pointer[string]
	// maySplit suspends the usual checks. Those in split_check_test.go apply instead.
	maySplit *atomic.Bool
	split    splitFacts

	// floor is the newest WAL record that a client has seen: written successfully, or read.
	floor         entry
	writes, reads int
	// lastWrite is when each machine last acknowledged a write.
	lastWrite map[*machine]time.Duration
	// revisions has the record that was acknowledged with each.
	revisions map[int32]entry
	timelines map[timeline]entry

	// rec is the newest committed cluster record, and records has each one by its index in the log.
	rec     *record.Record
	index   uint64
	records map[uint64]*record.Record
	voters  map[*process]*voterFacts

	// mayForce: an operator has asked for a forced promotion. forced is the newest epoch that began
	// by one, or with unverified WAL; what earlier epochs acknowledged may be lost.
	mayForce bool
	forced   uint64
	// unsaved is the newest acknowledged write that only the standby has, until that has saved it.
	// Then it becomes lastSaved. losses counts the promotions without such writes.
	unsaved, lastSaved entry
	losses             int
	// lastSilent is when each data node was last unable to report its WAL to the other one.
	lastSilent map[*machine]time.Duration
	// lastInSync is when both last reported the same WAL to each other.
	lastInSync time.Duration
	// lastCut is when the link between them was last cut in either direction.
	lastCut time.Duration
	// movedIn is the epoch in which the cluster moved to a new database.
	movedIn uint64
	// onlyCopyDamaged: a disk has kept pages beyond its WAL while the other node had no complete data.
	onlyCopyDamaged bool
}

type timeline struct {
	system uint64
	number uint32
}

// voterFacts is what the checker knows about one process.
type voterFacts struct {
	// index is the last entry that it has applied, and electedAt the last committed one when it was
	// elected.
	index, electedAt uint64
	// primaryIn is the last epoch in which it ran while the committed record named it the primary.
	primaryIn uint64
	// knownEpoch is the newest that the other data node has reported to it, at knownSince.
	knownEpoch uint64
	knownSince time.Duration
}

func newChecker(w *world) checker {
	return checker{
		w: w, bad: new(atomic.Pointer[string]), maySplit: new(atomic.Bool), split: newSplitFacts(),
		lastWrite: map[*machine]time.Duration{}, revisions: map[int32]entry{},
		timelines: map[timeline]entry{}, rec: &record.Record{}, records: map[uint64]*record.Record{},
		voters: map[*process]*voterFacts{}, lastSilent: map[*machine]time.Duration{},
	}
}

// must checks a promise that holds unless the cluster may split.
func (c *checker) must(ok bool, format string, args ...any) {
	if !ok && !c.maySplit.Load() {
		c.violate(format, args...)
	}
}

// violate records the first violation.
func (c *checker) violate(format string, args ...any) {
	if c.bad.CompareAndSwap(nil, new(fmt.Sprintf(format, args...))) {
		c.w.say(faultLine, "VIOLATION")
	}
}

func (c *checker) violation() string {
	if bad := c.bad.Load(); bad != nil {
		return *bad
	}
	return ""
}

func (c *checker) facts(p *process) *voterFacts {
	if c.voters[p] == nil {
		c.voters[p] = new(voterFacts)
	}
	return c.voters[p]
}

// sample checks what must hold at every moment.
func (c *checker) sample() {
	c.readRecords()
	c.sampleReports()
	c.sampleExposure()
	var leased, answers *machine
	for _, m := range c.w.machines {
		p := m.process
		if p == nil || m.leaseMayBeStale() {
			continue
		}
		if f := c.facts(p); p.voter.LeaseLeft() > 0 {
			c.must(leased == nil, "two voters have a lease")
			c.must(f.index >= f.electedAt, "%s has a lease, and has not applied entry %d", m.name, f.electedAt)
			leased = m
		}
		if p.agent == nil {
			continue
		}
		_, vip := p.agent.VIPPermit.Holds()
		c.must(p.agent.Gate.Holds() || !vip, "%s may hold the virtual address, though its gate is closed", m.name)
		if vip || p.agent.Gate.Admits() {
			c.must(answers == nil || c.mayForce, "two nodes answer")
			answers = m
		}
	}
	for _, m := range c.w.machines[:2] {
		has := c.has(m)
		m.pg.injured = m.pg.injured && (!has || m.pg.depth() < m.pg.injuredUpTo)
		c.must(has || m.pg.injured || !c.rec.InSyncHas(m.name), "the record relies on %s, which lacks revision %d",
			m.name, c.w.wal[c.floor].revision)
	}
}

// has reports whether a node has every write that clients have seen.
func (c *checker) has(m *machine) bool {
	d := m.pg.dataFor(c.rec.SystemID)
	return (d.complete || d.adopting) && c.w.wal.holds(d.tip, c.floor) || c.floor == 0
}

// readRecords compares the voters' records, and takes in the newest.
func (c *checker) readRecords() {
	for _, m := range c.w.machines {
		if m.process == nil || c.split.isDiscarded(m) {
			continue
		}
		r, index := m.process.voter.Record()
		f := c.facts(m.process)
		if c.rec.Primary == m.name {
			f.primaryIn = c.rec.Epoch
		}
		if index == f.index {
			continue
		}
		c.must(index > f.index, "the record of %s goes back from entry %d to %d", m.name, f.index, index)
		f.index = index
		if was, ok := c.records[index]; ok && !m.older {
			c.must(sameState(was, r), "after entry %d, %s has another record than the others", index, m.name)
		} else if !m.older {
			c.records[index] = r
		}
		if index > c.index {
			old := c.rec
			c.rec, c.index = r, index
			c.recordChanged(old)
		}
	}
}

func sameState(x, y *record.Record) bool {
	return x.Epoch == y.Epoch && x.Primary == y.Primary && x.Paused == y.Paused && x.Timeline == y.Timeline &&
		x.SystemID == y.SystemID && reflect.DeepEqual(x.InSync, y.InSync)
}

// recordChanged checks the events by which new epochs have begun.
func (c *checker) recordChanged(old *record.Record) {
	for _, e := range c.rec.History {
		if e.Epoch <= old.Epoch {
			continue
		}
		switch m := c.w.named(e.Node); {
		case e.Kind == record.Migrate:
			c.movedIn = e.Epoch
			hasDatabase := m.pg.dataFor(c.rec.SystemID).system == c.rec.SystemID
			c.must(hasDatabase && m.isVoterOf(c.rec) || c.rec.Epoch > e.Epoch,
				"the cluster moves to a database that %s doesn't have, or to a replaced member", m.name)
		case e.Kind == record.Force && !e.Notes().Fallback:
			c.must(c.mayForce, "a promotion is forced, though no operator asked for it")
			c.leavesUnsaved(m)
			c.acceptLoss(m)
		case (e.Kind == record.Promote || e.Kind == record.Force) && e.Notes().UnverifiedPromotion && !c.has(m):
			c.must(m.pg.injured, "%s is promoted without acknowledged writes", m.name)
			c.loses(m)
		}
	}
}

// acceptLoss lowers the floor to what the new primary has.
func (c *checker) acceptLoss(primary *machine) {
	c.forced = c.rec.Epoch
	for tip := primary.pg.dataFor(c.rec.SystemID).tip; !c.w.wal.holds(tip, c.floor); {
		c.floor = c.w.wal[c.floor].parent
	}
	clear(c.timelines)
	clear(c.revisions)
}

// alone takes in that a node has become the only member, with this record.
func (c *checker) alone(m *machine, r *record.Record, promisedNoLoss bool) {
	// An operator may have overruled this node without its knowledge.
	overruled := c.forced >= r.Epoch
	c.rec, c.index = r, 0
	c.must(c.has(m) || !promisedNoLoss || overruled || m.pg.injured,
		"the operator was assured that %s has everything, and it lacks revision %d", m.name, c.w.wal[c.floor].revision)
	c.unsaved, c.movedIn = 0, 0
	c.leavesUnsaved(m)
	c.acceptLoss(m)
	clear(c.records)
}

func (c *checker) elected(p *process, term uint64) {
	if !p.alive() {
		return
	}
	c.readRecords()
	c.facts(p).electedAt = c.index
	for _, m := range c.w.machines {
		if o := m.process; o != nil && o != p && o.ledTerm.Load() < term && !m.leaseMayBeStale() {
			c.must(o.voter.LeaseLeft() == 0, "%s is elected in term %d while %s has a lease", p.m.name, term, m.name)
		}
	}
	c.w.cue(p.m, "elected")
}

func (c *checker) decided(p *process, plan decide.Plan) {
	if plan.Raft.Command.Kind == record.Promote && p.m.pg.up {
		c.must(!p.m.pg.follows, "%s proposes its promotion while it receives WAL", p.m.name)
	}
	if plan.Raft.Rule == "take-over" || plan.Raft.Rule == "restart-epoch" {
		c.proposesPromotion(p.m, plan.Raft.Command)
	}
}

// learned takes in that the other data node has reported its epoch.
func (c *checker) learned(p *process, epoch uint64) {
	if f := c.facts(p); epoch > f.knownEpoch {
		f.knownEpoch, f.knownSince = epoch, c.w.now()
	}
}

// shown takes in that a client has seen a record. It reports false for a primary that an operator
// has overruled, and that doesn't know it yet.
func (c *checker) shown(p *process, epoch uint64, e entry) bool {
	c.readRecords()
	name, f := p.m.name, c.facts(p)
	c.must(epoch >= f.knownEpoch || f.knownSince == c.w.now(),
		"%s answers in epoch %d, though it has learned of epoch %d", name, epoch, f.knownEpoch)
	if epoch < c.forced {
		return false
	}
	c.must(epoch >= c.rec.Epoch || p.m.leaseMayBeStale(),
		"%s answers in epoch %d after epoch %d has begun", name, epoch, c.rec.Epoch)
	if c.w.wal.holds(e, c.floor) {
		c.floor = e
	}
	c.must(c.w.wal.holds(c.floor, e), "%s shows revision %d of another history", name, c.w.wal[e].revision)
	return true
}

func (c *checker) acknowledged(p *process, epoch uint64, e entry) {
	c.writes++
	c.lastWrite[p.m] = c.w.now()
	c.split.acknowledged = append(c.split.acknowledged, e)
	if c.shown(p, epoch, e) {
		revision := c.w.wal[e].revision
		was, given := c.revisions[revision]
		c.must(!given || was == e, "%s gives out revision %d for the second time", p.m.name, revision)
		c.revisions[revision] = e
	}

	// A fallback has returned to the node with those writes, so floor protects them again.
	if c.unsaved != 0 && c.w.wal.holds(c.floor, c.unsaved) {
		c.unsaved = 0
	}
}

// read takes in a read's response. floor is what clients had seen when the read began.
func (c *checker) read(p *process, epoch uint64, seen, floor entry) {
	c.reads++
	if l := c.w.wal; c.shown(p, epoch, seen) && l.holds(c.floor, floor) {
		c.must(l.holds(seen, floor), "%s answers a read with revision %d, but %d was acknowledged before it began",
			p.m.name, l[seen].revision, l[floor].revision)
	}
}

// promoted takes in that a node's PostgreSQL has become read-write.
func (c *checker) promoted(p *process, epoch uint64) {
	c.readRecords()
	name, d := p.m.name, &p.m.pg.dir
	c.w.say(name, "PostgreSQL is promoted in epoch %d on timeline %d", epoch, d.timeline)
	if epoch < max(c.forced, c.movedIn) {
		return
	}
	if !c.w.wal.holds(d.tip, c.floor) && epoch >= c.rec.Epoch {
		c.resumesWithLoss(p.m)
	}
	c.must(d.system == c.rec.SystemID, "%s is promoted with a database that isn't the cluster's", name)
	t := timeline{d.system, d.timeline}
	_, begun := c.timelines[t]
	c.must(!begun || c.forced != 0, "%s begins timeline %d for the second time", name, d.timeline)
	c.timelines[t] = d.tip
}

// rebuilds takes in that a node is at work on replacing its data.
func (c *checker) rebuilds(m *machine) {
	c.readRecords()
	c.must(!c.rec.Promotable(m.name), "%s replaces its data while the record relies on them", m.name)
}

// destroys takes in that the old data are gone.
func (c *checker) destroys(m *machine, by string) {
	c.w.say(m.name, "its data are replaced by %s", by)
	c.rebuilds(m)
	c.must(c.unsaved == 0 || !c.w.wal.holds(m.pg.dir.tip, c.unsaved),
		"%s destroys the only copy of acknowledged writes (%s)", m.name, by)
}

// saved takes in that a node has saved the writes that only it has.
func (c *checker) saved(m *machine) {
	c.split.saved = append(c.split.saved, m.pg.dir.tip)
	if c.unsaved != 0 && c.w.wal.holds(m.pg.dir.tip, c.unsaved) {
		c.unsaved, c.lastSaved = 0, c.unsaved
	}
}

func (c *checker) removesCopy(m *machine) {
	c.readRecords()
	c.must(!m.pg.next.exists || m.pg.next.system != c.rec.SystemID,
		"%s removes the database to which the cluster has moved", m.name)
}
