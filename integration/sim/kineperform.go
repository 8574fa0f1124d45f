package sim

import (
	"cmp"
	"time"

	"kineshim/failover"
	"kineshim/failover/decide"
)

// The times that actions take, about.
const (
	initdbTakes  = time.Second
	startTakes   = 300 * ms
	stopTakes    = 30 * ms
	freezeTakes  = 3 * ms
	promoteTakes = 60 * ms
	rewindTakes  = 2 * time.Second
	cloneTakes   = 3 * time.Second
	queryTakes   = 2 * ms
	engineTakes  = 30 * ms
)

func (j *job) initDB() {
	k := j.k
	k.w.check.destroys(k, "initdb")
	defer k.inspect()
	k.pg.dir.whole = false
	j.take(initdbTakes)
	k.pg.initdb()
}

func (j *job) start() {
	k := j.k
	k.w.must(k.pg.dir.whole, "%s starts PostgreSQL on data that are not whole", k.name)
	j.take(startTakes + 2*k.m.diskDelay)
	k.pg.start()
	k.inspect()
	k.nowUp()
	k.observe(j.task)
	k.exchange()
}

func (j *job) stop() {
	k := j.k
	k.endGate("PostgreSQL is being stopped")
	k.engine = engine{}
	j.take(stopTakes)
	k.halt()
	k.inspect()
}

func (k *kine) halt() {
	k.pg.die()
	k.nowDown()
}

func (j *job) freeze() {
	k := j.k
	k.setUpstream(false, true)
	j.ask(false, freezeTakes, func() {
		if !k.w.mutant("freeze-skipped") {
			k.pg.freeze()
		}
	})
	k.setUpstream(true, false)
	k.observe(j.task)
}

func (j *job) follow() {
	j.k.setUpstream(false, true)
	j.ask(false, freezeTakes, j.k.pg.follow)
	j.k.setUpstream(false, false)
}

func (j *job) promote() {
	k, w, d, l := j.k, j.k.w, &j.k.pg.dir, &j.k.local
	rec, promoted := k.v.rec, false
	j.need(rec.Primary == k.name || w.mutant("insync"), errNotNow)
	k.promoting = true
	defer func() { k.promoting = false }()
	j.ask(false, promoteTakes, func() {
		if promoted = k.pg.promote(rec.Epoch, rec.TimelinesToSkip()); promoted {
			w.say(k.id, "PostgreSQL is promoted in epoch %d on timeline %d at %v", rec.Epoch, d.timeline, d.lsn(w))
			w.check.promoted(k, rec.Epoch)
			w.cue(k.id, "promoted")
		}
	})
	if !promoted {
		k.setUpstream(false, true)
		j.fail(errNotFrozen)
	}
	l.PromotedEpoch, l.PromotedLSN = rec.Epoch, d.at(d.history[len(d.history)-1].end)
	l.Frozen, l.UpstreamUnclear, k.unwellSince = false, false, 0
	k.data.markerEpoch, k.data.markerTimeline = rec.Epoch, d.timeline
	k.obs = &observation{primary: true, dir: *d}
	k.forgetSession()
}

func (j *job) openSession() {
	k := j.k
	k.engine = engine{}
	s := &sentinel{p: k.pg.p}
	j.query(func() { s.life = s.p.life })
	j.need(k.up && k.local.PromotedEpoch != 0, errNotNow)
	k.forgetSession()
	k.generation++
	k.sentinel = s
	k.gate.Begin(failover.Session{Epoch: k.local.PromotedEpoch, Generation: k.generation}, s)
}

// epochRow is a commit of the epoch's row, in one life of PostgreSQL, that may be waiting.
type epochRow struct {
	life int
	done bool
}

// commitEpoch writes the epoch's row, or joins the commit that waits.
func (j *job) commitEpoch() {
	k, pg, generation := j.k, j.k.pg, j.k.generation
	row := k.epochRow
	if row == nil || row.life != pg.p.life {
		row = &epochRow{life: pg.p.life, done: k.w.mutant("epoch-row-skipped")}
		j.query(func() {
			k.epochRow = row
			pg.commit(false, func(int32) { k.p.soon(ms/5, func() { row.done = true }) })
		})
	}
	j.poll(3*ms, func() bool { return row.done })
	k.epochRow = nil
	k.local.EpochCommitted = k.generation == generation && k.sentinel.Alive()
}

func (j *job) startEngine() {
	k := j.k
	j.ask(true, engineTakes, func() {})
	j.need(k.sentinel.Alive(), errDown)
	if k.pg.dir.damagedPage {
		k.setupFailingSince = cmp.Or(k.setupFailingSince, k.now())
		j.fail(errDamaged)
	}
	k.engine = engine{generation: k.generation, committed: k.pg.dir.tip}
	k.local.Engine, k.setupFailingSince = true, 0
}

// checkTail saves the writes that only this standby has.
func (j *job) checkTail() {
	k, epoch := j.k, j.k.v.rec.Epoch
	j.ask(false, engineTakes, func() { k.w.check.saves(k) })
	k.tailCheckedEpoch = epoch
}

// endEngine lets requests end, for a while at most, and stops the engine.
func (j *job) endEngine() {
	k, until := j.k, j.k.now()+drainRequests
	j.poll(5*ms, func() bool { return k.engine.inFlight == 0 || k.now() > until })
	k.engine, k.local.Engine = engine{}, false
}

const drainRequests = 300 * ms

// drain stops the engine for a switchover, and waits until the standby has everything.
func (j *job) drain() {
	j.endEngine()
	j.awaitStandby()
	j.k.request.Drained = j.k.request.SwitchTo != ""
}

func (j *job) stopWrites() {
	j.endEngine()
	j.query(j.k.pg.endSessions)
	j.k.request.WritesStopped = j.k.request.Migrating
}

// grant is the permission that the standby got to destroy its data, and when it got it.
type grant struct {
	instance, nonce string
	at              time.Duration
}

// rebuild destroys the local data and makes them anew, with the primary's leave.
func (j *job) rebuild() {
	k := j.k
	w, o, epoch, nonce, instance := k.w, k.w.kines[k.other], k.v.rec.Epoch, k.w.unique("rebuild"), k.instance
	w.cue(k.id, "rebuild")
	defer func() {
		k.rebuilt = nonce
		k.exchange()
	}()
	granted := false
	j.need(j.call(o.p, 0, 2*time.Second, func() { granted = o.beginRebuild(epoch, grant{instance, nonce, o.now()}) }), errTimeout)
	j.need(granted || w.mutant("grant-ignored"), errPeer)
	j.need(k.v.rec.Epoch == epoch && !k.v.rec.InSyncHas(k.name) || w.mutant("destroys-in-sync"), errNotNow)
	k.exchange()
	j.copyPeer()
}

// beginRebuild is the primary's answer to a standby that wants to destroy its data.
func (k *kine) beginRebuild(epoch uint64, g grant) bool {
	rec := k.v.rec
	switch {
	case rec.Primary != k.name || rec.Epoch != epoch || k.v.LeaseLeft() == 0:
		return false
	case rec.InSyncHas(names[k.other]) || k.pairing.Load():
		return k.w.mutant("destroys-in-sync")
	case k.role() != decide.Primary || k.local.PromotedEpoch != rec.Epoch:
		return false
	}
	k.grant = g
	k.local.Proven = false
	return true
}

// copyPeer stops PostgreSQL and takes the data from the primary. A rewind works in place, a clone
// beside the old data.
func (j *job) copyPeer() {
	k := j.k
	w, pg, from := k.w, k.pg, k.w.kines[k.other].pg
	rewind, takes := j.step.Action == decide.Rewind, cloneTakes
	if rewind {
		k.local.RewoundEpoch, takes = k.v.rec.Epoch, rewindTakes
	}
	k.halt()
	life := from.p.life
	usable := func() bool {
		return from.p.runs() && from.p.life == life && from.primary && w.both(k.id, k.other)
	}
	j.need(usable() && (!rewind || from.dir.system == pg.dir.system), errPeer)
	w.check.destroys(k, string(j.step.Action))
	defer k.inspect()
	if rewind || w.mutant("former-destroyed") {
		// All that is left if the new primary is lost, until there is a copy of the new database.
		r := w.newest()
		w.must(!pg.dir.whole || r.FormerSystemID == 0 || pg.dir.system != r.FormerSystemID, "%s destroys the former database too early", k.name)
		pg.dir.whole = false
	}
	j.take(takes)
	j.need(usable(), errPeer)
	w.check.destroys(k, string(j.step.Action))
	w.say(k.id, "its data are made anew")
	pg.dir = from.dir
	pg.dir.markerEpoch, pg.dir.markerTimeline = 0, 0
}
