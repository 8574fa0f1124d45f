package sim

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// An honest history has what every site meets sooner or later, with the default timeouts and with disks
// that keep their data. It is a series of incidents, each in some circumstance, and the cluster
// recovers after each. honest_check_test.go has the checks that apply in addition to the usual ones.

const incidentsPerHistory = 4

// site draws one honest history.
type site struct {
	*world
	r *rand.Rand
}

// circumstances last until the incident is over.
var circumstances = map[string]func(site){
	"nothing else":   func(site) {},
	"no clients":     func(s site) { s.setIdle(true) },
	"a dead witness": site.killWitness,
	"a cut link":     site.cutLink,
	"cheap disks": func(s site) {
		for _, m := range s.machines {
			m.slowDisk(pick(s.r, 5*ms, 20*ms, 200*ms))
		}
	},
}

var incidents = map[string]func(site){
	"reboots":                      site.reboot,
	"a power cut":                  site.cutPower,
	"a late return":                site.returnLate,
	"a saturated disk":             site.saturateDisk,
	"a restart of the switch":      site.restartSwitch,
	"a restart of the router":      site.restartRouter,
	"a lasting cut":                func(s site) { s.cutLink(); s.sleep(25 * second) },
	"a handover":                   site.handOver,
	"a handover without a witness": func(s site) { s.killWitness(); s.handOver() },
}

// runHonestHistory runs the incidents of a seed.
func runHonestHistory(t *testing.T, seed uint64, inputs *coverage, sum *totals) {
	r := rand.New(rand.NewPCG(seed, 6))
	o := options{seed: seed, timing: defaultTiming, skew: 0.01, snapshotAfter: 256, clientEvery: 200 * ms}
	o.remote = seed%3 == 0

	simulate(t, o, inputs, func(w *world) {
		s := site{w, r}
		w.poll = 50 * ms
		w.assumeHonestDisks()

		var slowestRepair time.Duration
		for range incidentsPerHistory {
			s.pause(3 * second)
			s.mayOpenSavepoints()
			s.runOneOf(circumstances)
			s.runOneOf(incidents)

			w.setIdle(false)
			w.checkServesIfItCan()
			slowestRepair = max(slowestRepair, w.awaitRepair())
			w.await("a write after the incident", time.Minute, w.writes())
		}
		sum.add(w, slowestRepair)
	})
}

func (s site) runOneOf(table map[string]func(site)) {
	name := pick(s.r, slices.Sorted(maps.Keys(table))...)
	s.say(faultLine, "%s", name)
	table[name](s)
}

// pause sleeps for up to one of the limits.
func (s site) pause(limits ...time.Duration) { s.sleep(upTo(s.r, pick(s.r, limits...))) }

// server returns a data node, mostly the primary.
func (s site) server() *machine { return pick(s.r, s.primary(), s.primary(), s.primary().other()) }

// mayOpenSavepoints sometimes begins an application's import, which may outlast the incident.
func (s site) mayOpenSavepoints() {
	if s.r.IntN(3) == 0 {
		s.primary().suffer("open-savepoints", pick(s.r, 20*second, forever))
		s.pause(second)
	}
}

func (s site) killWitness() {
	off(s.w)
	s.sleep(pick(s.r, 0, s.timing.WitnessLostAfter, s.timing.WitnessLostAfter))
	s.pause(s.timing.WitnessLostAfter)
}

func (s site) cutLink() {
	ends := s.r.Perm(len(s.machines))
	s.inject(fault{kind: pick(s.r, "cut", "cut", "one-way"), node: ends[0], other: ends[1], lasts: forever})
	s.pause(second, 20*second)
}

// boot starts the machines in any order. The gaps may exceed the wait after a restart.
func (s site) boot(machines ...*machine) {
	for _, i := range s.r.Perm(len(machines)) {
		s.sleep(pick(s.r, 0, 0, s.timing.RestartWait))
		s.pause(second, 10*second)
		s.say(faultLine, "%s boots", machines[i].name)
		on(machines[i])
	}
	s.pause(5*second, 20*second)
}

// running leaves out a dead witness, which must stay dead.
func running(machines []*machine) []*machine {
	return slices.DeleteFunc(slices.Clone(machines), func(m *machine) bool { return !m.on })
}

func (s site) reboot() {
	machines := running(s.someMachines(s.r))
	for _, m := range machines {
		s.say(faultLine, "%s shuts down", m.name)
		if m.pg == nil {
			m.kill(false)
		} else {
			m.stop(forever)
		}
		s.pause(100*ms, 3*second)
	}

	for _, m := range machines {
		s.await(m.name+" has stopped", 2*time.Minute, m.stopped)
		off(m)
	}
	s.boot(machines...)
}

// cutPower may strike again during the recovery.
func (s site) cutPower() {
	for range pick(s.r, 1, 1, 2) {
		machines := running(pick(s.r, s.machines, s.machines, s.someMachines(s.r)))
		s.offWithCommitsInFlight(pick(s.r, 0, 300*ms, 300*ms), machines...)
		s.boot(machines...)
	}
}

// offWithCommitsInFlight cuts the machines' power some time after that of their switch.
func (w *world) offWithCommitsInFlight(after time.Duration, machines ...*machine) {
	for _, m := range machines {
		w.say(faultLine, "%s loses its network, and its power %v later", m.name, after)
		defer m.isolate()()
	}
	w.sleep(after)
	off(machines...)
}

// returnLate keeps a server off until the other one has removed the WAL that it needs.
func (s site) returnLate() {
	m := s.server()
	s.offWithCommitsInFlight(pick(s.r, 0, 300*ms), m)
	s.sleep(10 * second)

	if s.r.IntN(3) == 0 { // the WAL lasts until the rewind may have begun
		on(m)
		s.pause(2 * rewindTakes)
	}
	m.other().suffer("lose-slot", 0)
	s.boot(m)
}

func (s site) saturateDisk() {
	if pick(s.r, true, true, false) {
		s.server().suffer("power", forever)
		s.pause(second, 10*second)
	}

	m, fsync := s.server(), second+upTo(s.r, 4*second)
	s.say(faultLine, "a flush on %s takes %v", m.name, fsync)
	defer m.slowDisk(fsync)()
	s.sleep(40 * second)
}

// restartSwitch brings the ports back one by one.
func (s site) restartSwitch() {
	down := pick(s.r, second, 30*second)
	for _, m := range s.machines {
		m.suffer("isolate", down+upTo(s.r, 4*second))
	}
	s.sleep(down + 4*second)
}

// restartRouter silences the open connections with the witness, which takes seconds to notice.
func (s site) restartRouter() {
	s.w.suffer("half-open", 0)
	s.honest.noteApart(s.a, s.w)
	s.honest.noteApart(s.b, s.w)
	s.pause(10 * second)
}

// handOver is a clean stop or a switchover, which another failure may interrupt.
func (s site) handOver() {
	if pick(s.r, true, false) {
		s.primary().suffer("stop", second+upTo(s.r, 20*second))
	} else {
		s.primary().other().suffer("switchover", 0)
	}

	if s.r.IntN(3) == 0 {
		s.pause(50*ms, 500*ms)
		s.server().suffer(pick(s.r, "power", "kill", "stop", "isolate"), second+upTo(s.r, 20*second))
	}
	s.pause(5*second, 30*second)
}
