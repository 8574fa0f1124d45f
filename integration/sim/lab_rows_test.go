package sim

import (
	"time"

	"kineshim/internal/record"
)

// labScenarios are lab rows, by their IDs (integration/lab/row_*.go).
var labScenarios = []scenario{
	{"26 a flapping link", func(w *world) {
		epoch := w.record().Epoch
		for range 15 {
			w.b.suffer("isolate", 300*ms)
			w.sleep(2 * second)
		}
		w.require(w.record().Epoch == epoch, "the primary has changed")
	}},
	{"33 a slow disk on the primary", func(w *world) {
		w.a.slowDisk(400 * ms)
		w.stays("a is the primary", 20*second, func() bool { return w.primary() == w.a })
		w.a.slowDisk(20 * second)
		w.b.takesOver(20 * second)
	}},
	{"34 a slow disk on the standby", func(w *world) {
		w.b.slowDisk(100 * ms)
		w.stays("paired", 20*second, w.paired)
		w.b.slowDisk(20 * second)
		w.await("a is solo", 10*second, w.solo)
		w.a.takesOver(5 * second)
		w.stays("a serves", 20*second, w.a.serves)
	}},
	{"42 the primary returns at once with an older copy of its timeline", func(w *world) {
		w.sleep(10 * second)
		w.a.kill(false)
		w.a.damage(func(w *world, d *dataDir) { d.tip = w.wal.at(d.tip, w.wal[d.tip].depth-32) })
		w.a.start()
		w.b.takesOver(15 * second)
	}},
	{"48 a command that no version knows", func(w *world) {
		before := w.record()
		err := w.a.process.voter.Propose(w.a.process.ctx, record.Command{Kind: "future", Epoch: before.Epoch, By: "a"})
		w.require(err != nil, "it was accepted")
		w.sleep(second)
		w.require(sameState(before, w.record()), "it has changed the record")
		off(w.a)
		w.b.takesOver(10 * second)
	}},
	{"49 primary and witness are lost at once", func(w *world) {
		off(w.a, w.w)
		w.b.force(10 * second) // refused without a majority
		w.staysUnavailable(30 * second)
		on(w.w)
		w.b.takesOver(10 * second)
	}},
	{"50 the standby is lost, then the witness, then PostgreSQL restarts", func(w *world) {
		w.loseStandby()
		off(w.w)
		w.stays("a serves", 30*second, w.a.serves)
		w.a.killPostgres()
		w.a.takesOver(5 * second)
	}},
	{"51 the witness is lost, later the primary", func(w *world) {
		w.loseWitness()
		w.require(w.a.pg.solo == nil, "commits no longer wait for b")
		off(w.a)
		w.staysUnavailable(10 * second)
		on(w.w)
		w.staysUnavailable(30 * second)
		w.require(w.check.has(w.b), "a forced promotion of b would lose writes")
		w.b.force(second)
		w.b.takesOver(10 * second)
	}},
	{"52 the witness is lost, later the standby", func(w *world) {
		w.loseWitness()
		off(w.b)
		w.a.takesOver(5 * second)
		w.stays("a serves", 30*second, w.a.serves)
	}},
	{"53 the witness is lost, later the link between the servers", func(w *world) {
		w.loseWitness()
		w.cutBetween(w.a, w.b)
		w.stays("a serves", 30*second, w.a.serves)
		w.a.takesOver(5 * second)
	}},
	{"53a a failover, then the witness is lost", func(w *world) {
		off(w.a)
		w.b.takesOver(10 * second)
		off(w.w)
		w.stays("b serves", 30*second, w.b.serves)
	}},
	{"53b an operator overrules a solo primary that is cut off", func(w *world) {
		w.loseStandby()
		heal := w.a.isolate()
		on(w.b)
		w.stays("a serves", 5*second, w.a.serves)
		w.b.force(15 * second)
		w.b.takesOver(20 * second)
		heal()
		w.b.rearms()
	}},
	{"53c only a paired primary returns from a power cut", func(w *world) {
		w.blackout()
		on(w.a)
		w.staysUnavailable(time.Minute)
	}},
	{"53c only a solo primary returns from a power cut", func(w *world) {
		w.loseStandby()
		off(w.a, w.w)
		on(w.a)
		w.staysUnavailable(time.Minute)
	}},
	{"54 both servers lose power, and the primary returns", func(w *world) { w.returnsAlone(w.a, w.a, w.b) }},
	{"55 both servers lose power, and the standby returns", func(w *world) { w.returnsAlone(w.b, w.a, w.b) }},
	{"56 a solo primary returns from a power cut", func(w *world) {
		w.loseStandby()
		w.a.suffer("power", second)
		w.a.takesOver(15 * second)
	}},
	{"57 a standby that is behind returns first", func(w *world) {
		w.loseStandby()
		off(w.a)
		on(w.b)
		w.staysUnavailable(time.Minute)
		on(w.a)
		w.a.rearms()
	}},
	{"58 all lose power, and primary and witness return", func(w *world) { w.returnsAlone(w.a, w.machines...) }},
	{"58 all lose power, and standby and witness return", func(w *world) { w.returnsAlone(w.b, w.machines...) }},
	{"58 all lose power, and both servers return", func(w *world) {
		w.blackout()
		on(w.a, w.b)
		w.await("a write", 15*second, w.writes())
	}},
	{"59 the standby is behind and has missed a timeline, and the primary is lost", func(w *world) {
		w.loseStandby()
		w.a.suffer("kill", 100*ms)
		w.a.takesOver(15 * second)
		off(w.a)
		on(w.b)
		w.staysUnavailable(30 * second)
		w.require(!w.check.has(w.b), "b is not behind")
		w.b.force(second)
		w.b.takesOver(10 * second)
		on(w.a)
		w.b.rearms()
	}},
	{"60 the primary dies during a clone", func(w *world) {
		w.b.suffer("wipe", 100*ms)
		w.await("b is being cloned", 30*second, w.b.wants("rebuild-by-clone"))
		w.sleep(100 * ms)
		off(w.a)
		w.staysUnavailable(30 * second)
		on(w.a)
		w.a.rearms()
	}},
	{"61 the primary dies just before it pairs", func(w *world) {
		w.loseStandby()
		on(w.b)
		w.catch("a proves the standby", w.a.wants("prove-sync"))
		off(w.a)
		w.staysUnavailable(time.Minute)
		on(w.a)
		w.a.rearms()
	}},
	{"62 the primary dies just after it pairs", func(w *world) {
		w.loseStandby()
		on(w.b)
		w.catch("paired", w.paired)
		off(w.a)
		w.b.takesOver(10*second + w.timing.RestartWait)
	}},
	{"63 the standby dies between its promotion's commit and PostgreSQL's", func(w *world) {
		off(w.a)
		w.catch("the promotion is committed", func() bool { return w.primary() == w.b })
		w.require(!w.b.pg.primary, "PostgreSQL is promoted already")
		off(w.b)
		on(w.a)
		w.staysUnavailable(30 * second)
		on(w.b)
		w.b.rearms()
	}},
	{"64 the witness dies just after a promotion is committed", func(w *world) {
		off(w.a)
		w.catch("the promotion is committed", func() bool { return w.primary() == w.b })
		w.w.suffer("kill", 500*ms)
		w.b.takesOver(10 * second)
	}},
	{"65 the new primary dies, and the old one returns", func(w *world) {
		off(w.a)
		w.b.takesOver(10 * second)
		off(w.b)
		on(w.a)
		w.staysUnavailable(time.Minute)
		on(w.b)
		w.b.rearms()
	}},
	{"66 a witness without its log doesn't vote for a standby that is behind", func(w *world) {
		w.loseStandby()
		off(w.a)
		w.w.change(func() { w.w.lost = true })
		w.w.wipeRaftLog()
		on(w.b)
		w.staysUnavailable(time.Minute)
		w.require(w.primary() == w.a, "b is promoted")
	}},
	{"67 a partition heals while the old primary has unacknowledged writes", func(w *world) {
		heal := w.a.isolate()
		w.b.takesOver(5 * second)
		w.require(w.a.pg.up && w.a.pg.primary, "a has stopped already")
		heal()
		w.b.rearms()
	}},
	{"68 the primary dies during a switchover", func(w *world) {
		w.b.promote()
		w.sleep(w.random(50 * ms))
		w.a.suffer("kill", 2*second)
		w.await("a write", 10*second, w.writes())
	}},
	{"69 an operator promotes the standby's PostgreSQL by hand", func(w *world) {
		w.b.change(func() {
			db := w.b.pg
			db.closeReceiver()
			db.dir.branch(&w.wal, db.dir.timeline+1)
			db.follows, db.primary, db.injured = false, true, true
		})
		w.stays("b doesn't answer", 5*second, func() bool { return !w.b.serves() })
		w.a.rearms()
	}},
	{"70 the servers are power-cycled repeatedly", func(w *world) {
		for i := range 20 {
			w.machines[i*i%7%2].suffer("power", 500*ms+w.random(2*second))
			w.sleep(w.random(3 * second))
		}
	}},
	{"71 the last node serves alone, gets new members, and its disk fills up", func(w *world) {
		w.b.suffer("alone", 0)
		w.b.takesOver(20 * second)
		w.b.rearms()
		w.a.promote()
		w.sleep(w.random(20 * ms))
		w.b.suffer("full-disk", forever)
		w.a.takesOver(20 * second)
		w.fillLog(24) // a's log now begins after b's end
	}},
	{"72 a new witness's first responses are lost, then the primary dies", func(w *world) {
		w.fillLog(24)
		w.w.suffer("lose-raft-log", 10*ms)
		w.catch("the new witness has a record", func() bool { return !w.w.lost && w.w.newestRecord().Initialized() })
		w.schedule(w.random(3*second), w.cut([2]*machine{w.w, w.a}))
		w.a.rearms()
		off(w.a)
		w.b.takesOver(5 * second)
	}},
	{"72 a new witness with a full disk doesn't count", func(w *world) {
		w.w.suffer("full-disk", forever)
		w.w.suffer("lose-raft-log", 10*ms)
		w.await("the new witness runs", 20*second, func() bool { return !w.w.lost })
		w.stays("solo", 30*second, w.solo)
	}},
	{"73 a primary that was cut off while going solo serves alone", func(w *world) {
		w.cutOffGoingSolo()
		off(w.b, w.w)
		w.sleep(5 * second)
		w.require(w.a.serveAlone(), "a refuses to serve alone")
		w.a.takesOver(15 * second)
	}},
}

// returnsAlone cuts the power of some machines, and restores it for one server and the witness. That
// server waits for the other one before it serves.
func (w *world) returnsAlone(server *machine, lost ...*machine) {
	off(lost...)
	w.sleep(second)
	on(w.w, server)
	w.staysUnavailable(w.timing.RestartWait * 9 / 10)
	server.takesOver(15 * second)
	w.require(w.solo(), "the record relies on a server that is down")
}

// cutOffGoingSolo cuts a from b, and from the witness just before it proposes to go solo. b then takes
// over.
func (w *world) cutOffGoingSolo() {
	w.cutBetween(w.a, w.b)
	w.sleep(w.timing.ReplicationStall - w.timing.Silence/2)
	w.cutBetween(w.a, w.w)
	w.b.takesOver(10 * second)
	w.b.takesOver(second)
	w.require(w.a.newestRecord().Solo(), "a has not proposed to go solo")
}
