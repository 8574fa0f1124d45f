package sim

import (
	"time"

	"kineshim/failover/state"
	"kineshim/internal/damage"
	pb "kineshim/proto"
)

// These scenarios check that a repair does no harm, also if its verdict is wrong.

// verify does what shimctl verify does on one node.
func (m *machine) verify() {
	m.process.agent.Update(func(s *state.State, _ time.Time) { s.RetryRepairs() })
	m.process.agent.RequestScrub()
}

// verifyIfAdvised stands for the operator who has fixed a disk on which cloning has stopped.
func (m *machine) verifyIfAdvised() {
	if !m.runs() {
		return
	}
	s := m.process.agent.State()
	if obstacle, _ := s.RepairObstacle(m.process.agent.Now()); obstacle == pb.RepairGaveUp {
		m.verify()
	}
}

func (m *machine) hasVerdict() bool { return len(m.pg.dir.found) > 0 }

func (m *machine) finds(d defect) {
	m.spoil(d)
	m.verify()
	m.w.await(m.name+" finds the damage", 20*second, m.hasVerdict)
}

func (m *machine) isRepaired() {
	m.w.await(m.name+" is cloned", 30*second, func() bool { return m.pg.dir.damage == intact })
}

// condemnOnlyCopy leaves a with a verdict about its keys, from a fault that has passed.
func (w *world) condemnOnlyCopy() {
	w.loseStandby()
	off(w.a)
	w.a.spoil(badTablePage)
	on(w.a)
	w.await("a finds the damage", 20*second, w.a.hasVerdict)
	w.a.verify()
	w.staysUnavailable(20 * second)
	w.a.spoil(intact)
}

// outdoPrimary leaves a with WAL that b lacks, and with the only good copy of an application's page.
func (w *world) outdoPrimary() {
	w.failOverWithTail()
	w.b.finds(badApplicationPage)
}

var repairScenarios = []scenario{
	{"a restart withdraws the verdict of a passing fault", func(w *world) {
		w.condemnOnlyCopy()
		off(w.a)
		on(w.a)
		w.a.takesOver(30 * second)
		w.require(!w.a.pg.repair.WithdrawnAt.IsZero(), "nothing is left for the alarm about the disk")
	}},
	{"the standby's repair waits until the damaged primary is restored", func(w *world) {
		w.b.spoil(badPage)
		w.catch("solo", w.solo)
		w.a.spoil(badPage)
		w.sleep(30 * second)
	}},
	{"verify withdraws the verdict of a passing fault", func(w *world) {
		w.condemnOnlyCopy()
		w.a.verify()
		w.a.takesOver(10 * second)
	}},
	{"a clean read withdraws nothing that it can't disprove", func(w *world) {
		w.loseStandby()
		for _, check := range []damage.Check{damage.LostWAL, damage.ShortExtent, damage.Memory, damage.Inherited, ""} {
			off(w.a)
			w.a.change(func() {
				w.a.pg.dir.found = damage.Verdict{{Scope: damage.Keys, Check: damage.TableLoad}, {Scope: damage.Keys, Check: check}}
			})
			on(w.a)
			w.staysUnavailable(25 * second)
			w.require(len(w.a.pg.dir.found) == 1, "the load was not repeated")
		}
	}},
	{"a standby's passing fault costs no clone", func(w *world) {
		w.loseStandby()
		w.b.change(func() { w.b.pg.dir.found = damage.Verdict{{Scope: damage.Files, Check: damage.FileScrub}} })
		on(w.b)
		w.b.keepsData(20 * second)
		w.require(w.armed(), "it isn't armed")
	}},
	{"new copies are damaged again and again", func(w *world) {
		for range 2 {
			w.b.spoil(badPage)
			w.b.isRepaired()
		}
		w.b.spoil(badPage)
		w.b.keepsData(time.Minute)
		off(w.b)
		on(w.b)
		w.b.keepsData(time.Minute)
		w.b.verify()
		w.b.isRepaired()
		w.b.spoil(badPage)
		w.b.keepsData(time.Minute)
	}},
	{"a primary hands over for an application's damage once a day", func(w *world) {
		w.a.finds(badApplicationPage)
		w.a.isRepaired()
		off(w.a)
		on(w.a)
		w.sleep(20 * second)
		w.a.promote()
		w.a.takesOver(10 * second)

		w.a.finds(badApplicationPage)
		w.stays("a is the primary", 30*second, func() bool { return w.primary() == w.a })
		w.b.promote()
		w.a.isRepaired()
	}},
	{"intact clones don't count against later ones", func(w *world) {
		for range 3 {
			w.b.spoil(badPage)
			w.b.isRepaired()
			w.sleep(10 * second)
		}
	}},
	{"a standby without space for its repair stays armed", func(w *world) {
		w.b.change(func() { w.b.pg.noSpaceForCopy = true })
		w.b.finds(badApplicationPage)
		w.stays("armed", time.Minute, w.armed)
		w.b.change(func() { w.b.pg.noSpaceForCopy = false })
		w.b.isRepaired()
	}},
	{"a standby whose repair fails is armed again", func(w *world) {
		w.b.change(func() { w.b.pg.cloneFails = true })
		w.b.finds(badTemplatePage)
		w.await("b is stopped for the clone", 20*second, func() bool { return !w.b.pg.up })
		w.await("armed", 14*second, w.armed)
		w.b.change(func() { w.b.pg.cloneFails = false })
	}},
	{"intact keys aren't replaced because of a template", func(w *world) {
		w.sleep(20 * second) // the scrubs after the start
		w.a.spoil(badTablePage)
		w.b.finds(badTemplatePage)
		w.b.keepsData(30 * second)
		w.require(w.armedUnder(w.b)(), "b has not taken over, and repaired a")
	}},
	{"an application's only good copy is set aside", func(w *world) {
		w.outdoPrimary()
		w.a.change(func() { w.a.pg.noSpaceForCopy = true })
		on(w.a)
		w.stays("a keeps its data", time.Minute, func() bool { return w.a.pg.dir.damage == intact && !w.armed() })
		w.a.change(func() { w.a.pg.noSpaceForCopy = false })
		w.b.rearms()
		w.stays("armed under b", 30*second, w.armedUnder(w.b))
		kept := w.a.pg.setAside
		w.require(len(kept) == 1 && kept[0].damage == intact, "set aside: %+v", kept)
	}},
}
