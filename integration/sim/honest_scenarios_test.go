package sim

import (
	"strings"
	"time"

	"kineshim/internal/health/healthcode"
	pb "kineshim/proto"
)

// honestScenarios are ordinary failures, which must cause no false alarm and no needless outage.
var honestScenarios = []scenario{
	honest("the primary boots late after a power cut with a commit in flight", func(w *world) {
		w.awaitUnreplicatedWrite()
		w.offWithCommitsInFlight(300*ms, w.machines...)
		on(w.b, w.w)
		w.sleep(25 * second)
		on(w.a)
		w.b.rearms()
		w.b.reportsLostWrites(w.a, "normal after a power cut")

		w.a.suffer("kill", ms)
		w.sleep(second)
		w.a.reportsLostWrites(w.a, "never acknowledged")
	}),
	{"writes that a disk has lost are called lost", func(w *world) {
		w.blackout()
		w.a.damage(func(w *world, d *dataDir) { d.tip = w.wal[w.check.floor].parent })
		on(w.a, w.w)
		w.a.takesOver(30 * second)
		on(w.b)
		w.a.rearms()
		w.a.reportsLostWrites(w.b, "WRITES WERE LOST")
	}},

	honest("a busy survivor with clients", func(w *world) {
		w.leaveSurvivor()
		for _, fsync := range []time.Duration{2100 * ms, 12 * second} {
			w.b.slowDisk(fsync)
			w.stays("b serves", time.Minute, w.b.serves)
			w.b.takesOver(2 * fsync)
		}

		w.b.slowDisk(2100 * ms)
		w.b.change(func() { w.b.pg.loginsTimeOut = true })
		w.stays("b serves, though no probe completes", 40*second, w.b.serves)
		w.b.change(func() { w.b.pg.loginsTimeOut = false })
	}),
	honest("a busy survivor without clients", func(w *world) {
		w.leaveSurvivor()
		w.setIdle(true)
		for _, fsync := range []time.Duration{2100 * ms, 8 * second} {
			w.b.slowDisk(fsync)
			w.stays("b serves", time.Minute, w.b.serves)
		}
	}),
	{"a busy survivor that then hangs is restarted", func(w *world) {
		w.leaveSurvivor()
		for _, hang := range []string{"stuck-writer", "freeze-postgres"} {
			speedUp := w.b.slowDisk(2100 * ms)
			w.sleep(20 * second)

			w.b.suffer(hang, forever)
			w.await("b restarts PostgreSQL", 30*second, func() bool { return !w.b.pg.up })
			speedUp()
			w.b.takesOver(20 * second)
		}
	}},
	honest("a busy primary with a standby hands over", func(w *world) {
		w.a.slowDisk(2100 * ms)
		w.b.takesOver(30 * second)
	}),

	honest("only the servers' link is cut", func(w *world) {
		w.cutBetween(w.a, w.b)
		w.sleep(20 * second)
		w.b.defersToOtherServer()

		w.b.suffer("power", second) // it forgets all that a has reported
		w.sleep(20 * second)
		w.b.defersToOtherServer()

		off(w.a, w.w)
		w.sleep(10 * second)
		w.b.shows("serve --alone")
		alone, err := w.b.process.control.PreviewAlone(w.t.Context(), &pb.PreviewAloneRequest{})
		w.require(alone.GetPossible(), "both others are off, but serve --alone is refused: %v %v", alone, err)
	}),
	honest("only the primary's link to the witness is cut", func(w *world) {
		w.cutBetween(w.a, w.w)
		w.sleep(20 * second)
		w.b.shows("between a and w", "systemctl status raftwitness")
	}),
	honest("a switchover to a server that has just lost its link to the witness", func(w *world) {
		w.sleep(noticeWithin)
		w.cutBetween(w.b, w.w)
		w.b.promote()
		w.b.takesOver(5 * second)
		w.sleep(noticeWithin)
		w.a.shows("between b and w")
	}),
	honest("a slow witness answers a new leader late", func(w *world) {
		w.w.slowDisk(second)
		w.sleep(noticeWithin)
		w.b.promote()
		w.b.rearms()
	}),
	honest("a leader that can't serve is stopped as the standby advises", func(w *world) {
		w.cutBetween(w.a, w.b)
		w.sleep(300 * ms)
		w.a.suffer("no-resources", forever)
		w.a.killPostgres()
		w.sleep(second)
		w.staysUnavailable(30 * second)

		w.b.shows("isn't serving either, and that b is in sync: stop kineshim on a")
		status := w.a.status()
		w.require(!status.GetServing() && status.Member("b").GetInSync(), "the advice doesn't apply: %v", status)
		w.a.stop(time.Minute)
		w.b.takesOver(20 * second)
	}),
}

// honestMutants show that each check in honest_check_test.go can fail.
var honestMutants = []mutant{
	broken("honest-in-flight-is-lost", "a former primary's extra writes aren't called lost",
		byScenario("the primary boots late after"), before(inActions, "return pb.DoubtInFlight", "return pb.DoubtNone")),
	broken("honest-old-lease-believed", "a silent leader's last message says nothing about the witness",
		byScenario("only the servers' link"),
		patch{inReport, "otherLeads := other.Reachable", "otherLeads := (other.Reachable || MUTANT)"}),
	broken("honest-alone-advised", "the status doesn't advise serve --alone while the witness hears the other server",
		byScenario("only the servers' link"), never(inReport, "rs.Probes[v.Witness].LastSucceeded"),
		never(inReport, "v.In.OtherMayServe() == decide.HeardByWitness")),
	broken("honest-alone-accepted", "serve --alone is refused while the witness hears the other server",
		byScenario("only the servers' link"), before(inControl, "return fmt.Sprintf(witnessHears, v.Other)", `return ""`)),
	broken("honest-commits-ignored", "PostgreSQL isn't hung while the engine's writes complete",
		byScenario("a busy survivor with clients"), never(inState, "revision > p.Session.revision")),
	broken("honest-slow-probe-ignored", "PostgreSQL isn't hung while probes complete, however late",
		byScenario("a busy survivor without"), inside(inState, "ProbedSlowly(now time.Time) {", "return")),
}

func honest(name string, run func(*world)) scenario {
	return scenario{name, func(w *world) {
		w.assumeHonestDisks()
		run(w)
	}}
}

// leaveSurvivor leaves b as the only server.
func (w *world) leaveSurvivor() {
	off(w.a)
	w.b.takesOver(5 * second)
	w.sleep(5 * second)
}

// reportsLostWrites requires the alarm about the writes that a server has saved, with the text.
func (m *machine) reportsLostWrites(savedBy *machine, text string) {
	c := m.report().Get(healthcode.WritesLost, savedBy.name)
	m.w.require(c.Fails() && strings.Contains(strings.Join(c.Details, "\n"), text),
		"want lost writes with %q, but %s reports %+v", text, m.name, c)
}

// defersToOtherServer requires that the other server serves, and that this one neither advises nor
// accepts a command that would overrule it.
func (m *machine) defersToOtherServer() {
	const why = "the witness hears"
	w, control := m.w, m.process.control
	m.other().takesOver(second)
	m.shows(why, "--alone", "--force")

	force, err := control.PreviewForce(w.t.Context(), &pb.PreviewForceRequest{Node: m.name})
	w.require(err == nil && !force.Possible, "promote --force isn't refused: %v %v", force, err)

	alone, err := control.PreviewAlone(w.t.Context(), &pb.PreviewAloneRequest{})
	w.require(strings.Contains(alone.GetReason(), why), "serve --alone isn't refused: %v %v", alone, err)
}
