package sim

import (
	"fmt"
	"reflect"
	"slices"
	"time"

	"kineshim/failover/decide"
	"kineshim/internal/record"
)

// checker looks at the world from outside. What it remembers, nobody in the world can read.
type checker struct {
	w *World
	Total
	// floor is the newest entry that a client has been told of: written with success, or read.
	floor     int32
	revisions map[int32]int32 // the entry that was acknowledged with each
	log       []committed
	rec       *record.Record // as of its last entry, whoever of the voters knows that at present
	leaders   map[uint64]int
	primaries map[uint64]string // of each epoch
	// forced is the newest epoch that an operator forced; what was acknowledged in earlier ones may
	// be lost, and is not counted any more.
	forced uint64
	// still is, of the newest epoch, where its primary's WAL stood when its promotion was
	// committed, and in which life of the standby.
	still struct {
		epoch uint64
		tip   int32
		life  int
	}
	timelines map[timeline]int32 // the entry that began each
	// moved is what clients had been told of when the cluster moved to a new database, in which
	// epoch.
	moved   int32
	movedIn uint64
	// walCut: a node has lost acknowledged WAL. lost is the newest entry that clients knew of when
	// that node was promoted as unverified, until the other node has saved it.
	walCut bool
	lost   int32
	open   [2]time.Duration // when each gate was open last
}

// timeline is one of a database.
type timeline struct {
	system uint64
	number uint32
}

func (c *checker) init(w *World) {
	c.w, c.rec = w, &record.Record{}
	c.revisions, c.leaders, c.primaries, c.timelines = map[int32]int32{}, map[uint64]int{}, map[uint64]string{}, map[timeline]int32{}
	c.open = [2]time.Duration{-time.Hour, -time.Hour}
}

func (c *checker) after() {
	w := c.w
	var holds [2]bool
	for i, k := range w.kines {
		if holds[i] = k.holds(); holds[i] {
			c.open[i] = w.now
		}
		if w.now < k.vipUntil && w.now-c.open[i] > vipLease+vipEvery {
			w.violate("%s has the virtual address, and its gate has been closed for %v", k.name, w.now-c.open[i])
		}
	}
	if a, b := w.kines[0].given.Epoch, w.kines[1].given.Epoch; holds[0] && holds[1] && (c.forced == 0 || a == b) {
		w.violate("two nodes answer: a in epoch %d, b in epoch %d", a, b)
	}
	for _, v := range w.voters {
		if v.state != leader || int(v.applied) >= len(c.log) {
			continue
		}
		if next := c.log[v.applied].entry; next != nil && next.term < v.term && v.LeaseLeft() > 0 {
			w.violate("%s has a lease in term %d and has not applied entry %d of term %d", names[v.id], v.term, next.index, next.term)
		}
	}
}

// told takes in that a client has been told of an entry.
func (c *checker) told(k *kine, epoch uint64, entry int32, what string) {
	w, o := c.w, c.w.kines[k.other]
	w.must(epoch >= k.peer.latest, "%s %s in epoch %d, and has been told of epoch %d", k.name, what, epoch, k.peer.latest)
	if epoch < c.forced { // a primary that an operator has overruled, and that does not know it yet
		return
	}
	w.must(k.holds(), "%s %s though its gate is closed", k.name, what)
	w.must(c.forced != 0 || !o.holds(), "%s %s while %s answers too", k.name, what, o.name)
	if w.holds(entry, c.floor) {
		c.floor = entry
	}
	w.must(w.holds(c.floor, entry), "%s %s revision %d, which is not of the history that clients know", k.name, what, w.wal[entry].revision)
}

func (c *checker) acknowledged(k *kine, epoch uint64, entry int32) {
	c.Acked++
	c.told(k, epoch, entry, "acknowledges")
	if epoch < c.forced {
		return
	}
	r := c.w.wal[entry].revision
	was, given := c.revisions[r]
	c.w.must(!given || was == entry, "%s gives out revision %d for the second time", k.name, r)
	c.revisions[r] = entry
}

// answered takes in a read's answer; floor is what clients had been told of when the read began.
func (c *checker) answered(k *kine, epoch uint64, seen, floor int32) {
	w := c.w
	c.Reads++
	w.must(epoch < c.forced || w.holds(seen, floor) || !w.holds(c.floor, floor),
		"%s answers a read with revision %d, and %d was acknowledged before it began", k.name, w.wal[seen].revision, w.wal[floor].revision)
	c.told(k, epoch, seen, "answers")
}

// record takes in a change of the record, once for each voter that learns of it.
func (c *checker) record(old, r *record.Record, cmd *record.Command) {
	w := c.w
	if was, ok := c.primaries[r.Epoch]; ok {
		w.must(was == r.Primary, "epoch %d has two primaries", r.Epoch)
		return
	}
	c.primaries[r.Epoch] = r.Primary
	c.Epochs = max(c.Epochs, r.Epoch)
	w.say(-1, "recorded: %s by %s: %s", cmd.Kind, cmd.By, w.describe(r))
	k := w.kines[number(r.Primary)]
	c.still.epoch = 0
	switch cmd.Kind {
	case record.Migrate:
		c.migrated(k, r)
	case record.Force:
		if r.History[len(r.History)-1].Has(record.NoteFallback) {
			break // nothing may be lost, and no timeline be begun twice
		}
		w.must(w.forceable, "a promotion is forced though no operator asked for it")
		c.returned(k, old, r)
		c.force(k, r)
	case record.Promote:
		w.must(old.InSyncHas(r.Primary), "%s, which is not in sync, is promoted", r.Primary)
		if c.walCut && r.History[len(r.History)-1].Has(record.NoteUnverified) {
			c.lost = c.floor
			c.force(k, r)
		}
		if k.up && k.local.Frozen && k.local.PromotedEpoch == 0 {
			c.still.epoch, c.still.tip, c.still.life = r.Epoch, k.pg.dir.tip, k.life
		}
	}
}

// force: an operator chose what is lost. What both histories have stays promised.
func (c *checker) force(k *kine, r *record.Record) {
	c.forced = r.Epoch
	for tip := k.pg.tipOf(r); !c.w.holds(tip, c.floor); {
		c.floor = c.w.wal[c.floor].parent
	}
	clear(c.timelines)
	clear(c.revisions)
}

// alone takes in that a node goes on as the only member, with the record as of the entry: the two
// others, and what only they knew, are gone. safe: an operator was told that nothing is lost.
func (c *checker) alone(k *kine, r *record.Record, index uint64, safe bool) {
	w := c.w
	c.returned(k, c.rec, r)
	if !w.holds(k.pg.tipOf(r), c.floor) {
		// An operator may have overruled this node, which has not learned of it.
		overruled := c.forced >= r.Epoch && k.peer.latest < r.Epoch
		w.must(!safe || overruled, "an operator was told that %s has everything, and it lacks revision %d", k.name, w.wal[c.floor].revision)
		c.force(k, r)
	}
	for epoch := range c.primaries {
		if epoch >= r.Epoch {
			delete(c.primaries, epoch)
		}
	}
	clear(c.leaders)
	clear(c.timelines)
	c.log, c.rec, c.still.epoch = make([]committed, index), r, 0
	c.primaries[r.Epoch], c.Epochs = r.Primary, r.Epoch
}

// promoted takes in that a node's PostgreSQL is read-write in an epoch.
func (c *checker) promoted(k *kine, epoch uint64) {
	w, d := c.w, &k.pg.dir
	w.must(w.holds(d.tip, c.floor) || epoch < max(c.forced, c.movedIn),
		"%s is promoted in epoch %d without revision %d, which was acknowledged", k.name, epoch, w.wal[c.floor].revision)
	s := &c.still
	moved := s.epoch == epoch && s.life == k.life && w.wal[d.tip].parent != s.tip
	w.must(!moved, "the WAL of %s has moved since its promotion was recorded", k.name)
	w.must(d.system == k.v.rec.SystemID, "%s is promoted with database %d, and the cluster has %d", k.name, d.system, k.v.rec.SystemID)
	t := timeline{d.system, d.timeline}
	was, begun := c.timelines[t]
	w.must(!begun || was == d.tip || c.forced != 0, "timeline %d is begun for the second time, by %s", d.timeline, k.name)
	c.timelines[t] = d.tip
}

// newest is the record as of the last committed entry.
func (w *World) newest() *record.Record { return w.check.rec }

func (w *World) describe(r *record.Record) string {
	return fmt.Sprintf("epoch %d, primary %s, in sync %v, timeline %d of database %d at %v, level %d",
		r.Epoch, r.Primary, r.InSync, r.Timeline, r.SystemID, r.SwitchLSN, r.Level())
}

// primary is the recorded primary; nil if there is none.
func (w *World) primary() *kine {
	if i := number(w.newest().Primary); i >= 0 {
		return w.kines[i]
	}
	return nil
}

// Armed: the recorded primary answers, and would be relieved by the other node at once.
func (w *World) Armed() bool {
	k := w.primary()
	return k != nil && k.p.runs() && k.v.rec.Paired() && !k.pairing.Load() && k.enters() && w.kines[k.other].p.runs()
}

// Serves says who answers; -1: nobody.
func (w *World) Serves() int {
	for i, k := range w.kines {
		if k.p.runs() && k.enters() && k.role() == decide.Primary && k.local.Engine {
			return i
		}
	}
	return -1
}

// destroys takes in that a node's data are about to be destroyed.
func (c *checker) destroys(k *kine, what string) {
	r := c.w.newest()
	c.w.must(!r.Promotable(k.name) || k.pg.next.system == r.SystemID,
		"%s destroys its data (%s) while the record counts on them", k.name, what)
	c.w.must(c.lost == 0 || !c.w.holds(k.pg.dir.tip, c.lost),
		"%s destroys the only copy of acknowledged writes (%s)", k.name, what)
}

// saves takes in that a node has saved the writes that only it has.
func (c *checker) saves(k *kine) {
	if c.w.holds(k.pg.dir.tip, c.lost) {
		c.lost = 0
	}
}

// migrated takes in that the cluster has moved to a new database, which must be there and hold
// everything.
func (c *checker) migrated(k *kine, r *record.Record) {
	w, n := c.w, &k.pg.next
	m, _ := r.Member(r.Primary)
	w.must(k.v.self == m.ServerID, "the cluster moves to a database of %s, which has been replaced since it was proved", k.name)
	w.must(n.whole && n.system == r.SystemID, "the cluster moves to a database that %s hasn't", k.name)
	w.must(w.holds(n.tip, c.floor) || r.Epoch <= c.forced,
		"the cluster moves to a database without revision %d, which was acknowledged", w.wal[c.floor].revision)
	c.moved, c.movedIn = c.floor, r.Epoch
	c.Moves++
}

// returned takes in that an operator has the node serve, perhaps with the database of before a
// move. That gives up what was written since, and nothing else.
func (c *checker) returned(k *kine, old, r *record.Record) {
	if old.SystemID == r.SystemID {
		return
	}
	c.Returns++
	c.w.must(c.w.holds(k.pg.tipOf(r), c.moved),
		"%s returns to the former database without revision %d, which was acknowledged before the move", k.name, c.w.wal[c.moved].revision)
}

// committed is an entry that is committed, and since when.
type committed struct {
	entry *entry // nil: from before this generation
	at    time.Duration
	rec   *record.Record // as of the entry
}

// committed takes in that a voter has applied an entry.
func (c *checker) committed(v *voter, e *entry) {
	w, n := c.w, uint64(len(c.log))
	if e.index > n {
		w.must(e.index == n+1, "entry %d is applied before entry %d", e.index, n+1)
		c.log, c.rec = append(c.log, committed{e, w.now, v.rec}), v.rec
		return
	}
	was := c.log[e.index-1]
	w.must(was.entry == e, "two entries are committed as number %d, the second by %s", e.index, names[v.id])
	w.must(v.recIndex != e.index || reflect.DeepEqual(was.rec, v.rec),
		"after entry %d, %s holds another record than others: %s", e.index, names[v.id], w.describe(v.rec))
}

// confirmed takes in that a voter tells a leader that it has the log up to the request's last
// entry.
func (c *checker) confirmed(v *voter, q *request) {
	index, term := q.last(), q.in
	if n := len(q.entries); n > 0 {
		term = q.entries[n-1].term
	}
	e := v.disk[index]
	c.w.must(index <= v.snap.index || e != nil && e.term == term,
		"%s confirms entry %d of term %d, which it has not", names[v.id], index, term)
}

// followLag is how old a committed entry may be that a voter lacks which is counted on for pairing.
const followLag = 3 * time.Second

// pairs takes in that a primary proposes to pair: all three must follow the log by then.
func (c *checker) pairs(v *voter) {
	w := c.w
	for _, known := range slices.Backward(c.log) {
		if known.entry == nil || w.now-known.at < followLag {
			continue
		}
		index := known.entry.index
		for _, o := range w.voters {
			w.must(o.unfit != "" || o.snap.index >= index || o.disk[index] == known.entry,
				"%s pairs though the voter of %s has lacked entry %d for %v", names[v.id], names[o.id], index, w.now-known.at)
		}
		return
	}
}

func (c *checker) elected(v *voter) {
	w := c.w
	was, elected := c.leaders[v.term]
	w.must(!elected || was == v.id, "two leaders of term %d", v.term)
	c.leaders[v.term] = v.id
	for _, o := range w.voters {
		if o != v && o.p.up && o.m.on && o.term < v.term && o.LeaseLeft() > 0 {
			w.violate("%s is elected in term %d while %s has a lease of term %d for another %v",
				names[v.id], v.term, names[o.id], o.term, o.LeaseLeft())
		}
	}
}

// raises takes in that a leader proposes to raise the record's level: all must understand it by
// then.
func (c *checker) raises(v *voter) {
	for _, o := range c.w.voters {
		c.w.must(o.unfit != "" || o.knows == record.NewestLevel || c.w.now-o.installedAt <= followLag,
			"%s has the level raised though the version of %s doesn't understand it", names[v.id], names[o.id])
	}
}
