package sim

import (
	"time"

	"kineshim/failover/decide"
	"kineshim/internal/record"
)

// defaultTiming is a data node's with an empty configuration.
var defaultTiming = decide.Timing{
	Silence: 500 * ms, ReplicationStall: time.Second, WitnessLostAfter: 10 * time.Second, RestartWait: 20 * time.Second,
}

// stories are histories of a few steps for rules whose breach chance brings about too rarely. Each
// ends with a violation if its rule is broken, and only then.
var stories = map[string]func(w *World){
	// The answer to a new witness's first entries is lost, so that the leader sends them again
	// after an entry that the witness has in a snapshot.
	"snapshot-compared": func(w *World) {
		w.compacted()
		w.inject(&Fault{Kind: Replace, Node: nodeW, For: 10 * ms})
		v := w.voters[nodeW]
		w.comes("the new witness stores its first entries", func() bool { return v.unfit == "" && v.snap.index > 0 && v.lastIndex > v.snap.index })
		w.cut(nodeW, nodeA, false, 5*ms)
		w.Run(time.Second, nil)
		w.comes("armed again", w.Armed)
	},
	// The witness is cut off while it writes a snapshot, and gets a newer one from the leader
	// before it is done.
	"snapshot-overtaken": func(w *World) {
		v := w.voters[nodeW]
		w.mach[nodeW].snapshotTakes = 5 * time.Second
		for w.bad == "" && !v.snapping {
			w.word(w.voters[nodeA])
		}
		w.mach[nodeW].snapshotTakes = 0
		w.isolate(nodeW, 2*time.Second)
		a := w.voters[nodeA]
		for w.bad == "" && (a.disk[v.last()] != nil || a.snap.index < a.last()) { // no entry comes after the snapshot
			w.word(a)
			w.Run(20*ms, nil)
		}
		w.comes("the witness has the leader's snapshot", func() bool { return v.installed > 0 })
		last := v.snap.index
		w.comes("its own snapshot is written", func() bool { return !v.snapping })
		if v.last() < last {
			w.violate("the witness has forgotten that its log goes up to entry %d", last)
		}
	},
	// a has led alone and has entries that nobody else has. The new leader has gone back further
	// than it must, as it does when a refusal comes twice, and its next request ends before the
	// entries that differ.
	"commit-unconfirmed": func(w *World) {
		w.threshold, w.maxAppend = 1000, 1
		a := w.voters[nodeA]
		w.oddEntries(a)
		b := w.voters[nodeB]
		w.comes("b leads", func() bool { return b.state == leader && b.barrierTerm == b.term })
		for w.bad == "" && b.commit <= a.last()+2 {
			w.word(b)
		}
		w.links = [nodes][nodes]link{}
		w.comes("a is asked", func() bool {
			p := b.peer(a.self, b.term)
			if p.notUntil == 0 || a.disk.last() < a.commit+2 {
				return true
			}
			p.next = a.commit
			return a.promise.Holder() == b.self && p.beating != 0
		})
		w.Run(5*time.Second, nil)
	},
	// a has led alone and has entries that nobody else has. Its disk is full when the new leader's
	// come instead.
	"truncation-forgotten": func(w *World) {
		w.threshold = 1000
		a := w.voters[nodeA]
		w.oddEntries(a)
		w.mach[nodeA].full = true
		w.links = [nodes][nodes]link{}
		w.Run(5*time.Second, nil)
		w.room(w.mach[nodeA])
		w.comes("armed again", w.Armed)
	},
	// a is solo and cut off, and an operator forces b. a's disk is full when it is back, so that it
	// does not learn of that through Raft.
	"later-epoch-ignored": func(w *World) {
		w.forceable = true
		w.powerOff(nodeB)
		w.comes("a is solo", func() bool { return w.newest().Solo() })
		w.Run(2*time.Second, nil)
		w.isolate(nodeA, 20*time.Second)
		w.mach[nodeA].full = true
		w.powerOn(nodeB)
		w.insist(15*time.Second, func() bool { return w.force(w.kines[nodeB]) })
		w.comes("b serves", func() bool { return w.Serves() == nodeB || w.kines[nodeB].enters() })
		w.comes("a is back", func() bool { return w.both(nodeA, nodeB) })
		w.Run(5*time.Second, nil)
	},
	// b has a complete database for the cluster to move to, and an operator has it enrolled anew
	// just before a proposes that.
	"replaced-node-migrates": func(w *World) {
		a := w.moving()
		a.request.Replace = "b"
		w.comes("a is solo", func() bool { return a.v.rec.Solo() })
		a.v.append(&record.Command{Kind: record.Replace, Epoch: a.v.rec.Epoch, By: "a", Node: "b", OldServerID: "b-1", ServerID: "b-2"}, nil)
		w.comes("b is replaced", func() bool { m, _ := a.v.rec.Member("b"); return m.ServerID == "b-2" })
		if !a.request.Migrating {
			w.violate("a has proposed the move before: the story shows nothing")
		}
		a.request.Replace = ""
		w.comes("a goes on", func() bool { return w.Serves() == nodeA })
	},
	// a is cut off when it has proposed the move, and b is killed. When a and b speak with each
	// other again, an operator has b begin once more, before b may vote and the move is committed.
	"copy-begun-unasked": func(w *World) {
		a, b := w.moving(), w.kines[nodeB]
		w.comes("a has proposed the move", func() bool { return a.v.newest().FormerSystemID != 0 })
		w.cut(nodeA, nodeB, true, 700*ms)
		w.cut(nodeA, nodeW, true, 2*time.Second)
		w.cut(nodeB, nodeW, true, 2*time.Second)
		w.kill(nodeB, false)
		w.Run(650*ms, nil)
		w.startNode(nodeB)
		w.comes("b is told to begin once more", b.upgrade)
		if w.newest().FormerSystemID != 0 {
			w.violate("the move is committed already: the story shows nothing")
		}
		w.comes("b serves with the new database", func() bool { return w.Serves() == nodeB && w.newest().SystemID != systemID })
	},
	"migration-keeps-session":      (*World).losesTouchMoving,
	"migration-unknown-is-failure": (*World).losesTouchMoving,
	// a goes solo and begins another timeline after b has begun its copy.
	"copy-of-another-timeline": func(w *World) {
		a, b := w.kines[nodeA], w.kines[nodeB]
		w.comes("the level is raised", w.raise)
		w.comes("b makes a new database", b.upgrade)
		w.comes("b begins its copy", func() bool { return b.pg.next.exists })
		w.Run(5*ms, nil)
		a.request.Replace = "b"
		w.comes("a is solo", func() bool { return a.v.rec.Solo() })
		a.pg.die()
		w.comes("a serves again", func() bool { return w.Serves() == nodeA })
		a.request.Replace = ""
		w.comes("b serves with the new database", func() bool { return w.Serves() == nodeB && w.newest().SystemID != systemID })
	},
	// a is stopped while heartbeats are on their way, and goes on when b serves.
	"lease-from-receipt": func(w *World) {
		a := w.voters[nodeA]
		w.comes("a heartbeat is on its way", func() bool { return a.lead.to[nodeW].beating != 0 })
		a.p.freeze(900 * ms)
		w.comes("b serves", func() bool { return w.Serves() == nodeB })
		if a.p.held == 0 {
			w.violate("a goes on already: the story shows nothing")
		}
		w.comes("a follows", func() bool { return a.p.runs() && a.rec.Primary == "b" })
	},
	"grant-ignored":    (*World).losesPaired,
	"destroys-in-sync": (*World).losesPaired,
	// a proposes to go solo, and only b and the witness go on.
	"solo-before-recorded": (*World).proposesSolo,
	// a is cut off while it proposes to go solo, so that the proposal is on its disk only. b takes
	// over and is lost together with the witness.
	"uncommitted-believed": func(w *World) {
		w.proposesSolo()
		a := w.kines[nodeA]
		if !a.v.newest().Solo() || !a.v.rec.Paired() {
			w.violate("a has not proposed to go solo, or knows the outcome: the story shows nothing")
		}
		w.forceable = true
		w.goAlone(a, a.hasAll())
		w.comes("a serves alone", func() bool { return w.Serves() == nodeA })
	},
}

// losesPaired has b lose its data just after it was recorded in sync, and come back before it learns
// of that from Raft.
func (w *World) losesPaired() {
	w.inject(&Fault{Kind: Wipe, Node: nodeB, For: 40 * ms})
	w.Run(5*time.Second, nil)
}

// losesTouchMoving has a, which is solo, propose the move and be cut off before it learns that another
// voter has that too.
func (w *World) losesTouchMoving() {
	a := w.moving()
	a.request.Replace = "b"
	w.comes("a is solo", func() bool { return a.v.rec.Solo() })
	a.request.Replace = ""
	w.comes("another has the proposal", func() bool {
		return w.voters[nodeB].newest().FormerSystemID != 0 || w.voters[nodeW].newest().FormerSystemID != 0
	})
	w.isolate(nodeA, 10*time.Second)
	w.comes("b serves with the new database", func() bool { return w.Serves() == nodeB && w.newest().SystemID != systemID })
	w.Run(15*time.Second, nil)
}

// moving has b take over with a new database, and returns a when that has stopped answering.
func (w *World) moving() *kine {
	w.comes("the level is raised", w.raise)
	w.comes("b makes a new database", w.kines[nodeB].upgrade)
	a := w.kines[nodeA]
	w.comes("a has stopped answering", func() bool { return a.request.Migrating })
	return a
}

// proposesSolo cuts off a from b, and from the witness as well just before a goes solo. b serves
// for a while, and then a alone is left.
func (w *World) proposesSolo() {
	w.cut(nodeA, nodeB, true, time.Hour)
	w.Run(w.timing.ReplicationStall-w.promise/2, nil)
	w.cut(nodeA, nodeW, true, time.Hour)
	w.comes("b serves", func() bool { return w.Serves() == nodeB })
	w.Run(5*time.Second, nil)
	w.powerOff(nodeB)
	w.powerOff(nodeW)
	w.links = [nodes][nodes]link{}
}

// comes is a violation if the condition does not come about within a minute.
func (w *World) comes(what string, is func() bool) {
	if !w.Run(time.Minute, is) {
		w.violate("not within a minute: %s", what)
	}
}

// word has the leader record something, and waits until it has.
func (w *World) word(v *voter) {
	heard := false
	c := &record.Command{Kind: record.Pause, Epoch: v.rec.Epoch, By: names[v.id]}
	if v.rec.Paused {
		c.Kind = record.Resume
	}
	v.append(c, func(error) { heard = true })
	w.comes("an answer", func() bool { return heard })
}

// compacted has the leader's log begin with a snapshot.
func (w *World) compacted() {
	for w.bad == "" && (w.voters[nodeA].disk[1] != nil || w.voters[nodeA].rec.Paused) {
		w.word(w.voters[nodeA])
	}
}

// oddEntries cuts off the voter, which leads, and has it add entries that nobody else will have.
// The others go on.
func (w *World) oddEntries(v *voter) {
	w.isolate(v.id, time.Hour)
	for range 4 {
		v.append(&record.Command{Kind: record.Pause, Epoch: v.rec.Epoch, By: names[v.id]}, nil)
	}
	w.comes("the others have another leader", func() bool { return v.state != leader && w.primary().id != v.id && w.Serves() == w.primary().id })
}

// tell runs a story, with the rule broken or not.
func tell(name, mutant string) *World {
	w := New(Options{Seed: 1, Timing: defaultTiming, Skew: 0.01, Mutant: mutant, Trace: true})
	w.threshold, w.trailing, w.maxAppend = 8, 4, 64
	w.comes("armed under a", func() bool { return w.newest().Primary == "a" && w.Armed() })
	stories[name](w)
	return w
}
