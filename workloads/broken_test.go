package workloads

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	core "k8s.io/api/core/v1"

	"kineshim/internal/health"
	"kineshim/testkit/testenv"
)

const (
	// brokenNoticedWithin is how long an app may have been broken, and still be part of an outage.
	brokenNoticedWithin = time.Minute + surveyEvery + 2*idleEvery
	// outageNoticedWithin allows for Kubernetes to notice a failed kubelet.
	outageNoticedWithin = nodeGracePeriod + 2*idleEvery
	// returnEndsWithin is how long after a server's return applications may count as starting.
	returnEndsWithin = bootTime + 5*time.Minute + 2*idleEvery
)

// waysDown take a server down until its faults end and it is switched on.
var waysDown = []struct {
	name  string
	apply func(*machine)
}{
	{"shutdown", func(m *machine) { _ = m.prepareShutdown(); m.powerOff() }}, // a drain may time out
	{"maintenance", func(m *machine) { _ = m.startMaintenance(); m.w.run(brokenNoticedWithin); m.powerOff() }},
	{"power cut", (*machine).powerOff},
	{"cable", func(m *machine) { m.unplugged = true }},
	{"kubelet fails", func(m *machine) { m.kubeletDown = true }},
}

func (m *machine) bringBack() {
	m.machineFaults = machineFaults{}
	m.powerOn()
	m.w.run(bootTime + warmUp)
	if m.node.Spec.Unschedulable {
		m.w.require("maintenance ends", m.endMaintenance() == nil)
	}
}

// names reports whether a condition calls the app down or starting.
func (m *machine) names(a *app) bool {
	return m.process != nil && slices.ContainsFunc(m.conditions(), func(c health.Condition) bool {
		return slices.Contains(c.Applications, "default/"+a.name)
	})
}

// worksOn returns the machines on which a pod of the app truly works, and is part of the cluster.
func (w *world) worksOn(a *app) (on []*machine) {
	for _, m := range w.machines() {
		works := func(p *pod) bool { return p.app == a && p.works && m.containers[p.UID] != nil }
		if m.online() && !m.kubeletDown && w.countPods(works) > 0 {
			on = append(on, m)
		}
	}
	return on
}

func TestOutage_OmitsWhatWasAlreadyBroken(t *testing.T) {
	for _, way := range waysDown {
		t.Run(way.name, func(t *testing.T) {
			simulate(t, func(w *world) {
				w.install(everyKind...)
				w.run(returnEndsWithin)
				for _, a := range everyKind {
					w.setDefect(a, failingProbe)
				}
				w.run(brokenNoticedWithin)

				w.afterTick = func() {
					for _, a := range everyKind {
						w.require(a.name+" is in no outage", !w.node1.names(a) && !w.node2.names(a))
					}
				}
				for _, m := range []*machine{w.node2, w.node1} {
					way.apply(m)
					m.other().kill()
					w.run(outageNoticedWithin)
					m.bringBack()
					w.await("both are healthy", holdOff, func() bool { return w.node1.healthy() && w.node2.healthy() })
				}
			})
		})
	}
}

func TestOutage_IncludesWhatWasRepairedJustBefore(t *testing.T) {
	simulate(t, func(w *world) {
		w.run(returnEndsWithin)
		w.setDefect(printer, missingImage)
		w.run(brokenNoticedWithin)

		// No manager sees the pod until Kubernetes has marked it as not ready.
		w.setDefect(printer, defect{})
		w.tick()
		w.node2.powerOff()
		w.node1.kill()
		i := slices.IndexFunc(w.pods, func(p *pod) bool { return p.app == printer })
		w.setCondition(w.pods[i], core.PodReady, false)

		w.run(outageNoticedWithin)
		w.require("printer is down", w.node1.names(printer))
	})
}

// appHistory is what has truly happened to an app since it last worked.
type appHistory struct {
	// brokenFor is how long it hasn't worked with both servers in service. metFault means that a server went
	// down before that was long enough.
	brokenFor time.Duration
	metFault  bool
	// lostWith is the server that it last worked on, if that has since gone down.
	lostWith *machine
}

// outageJudge checks invariant 8 after each tick.
type outageJudge struct {
	w         *world
	histories map[*app]*appHistory
	// calm means that both servers are in service, and that neither has just returned.
	calm bool
	// survivor must report the current outage. It is nil while that may be unnoticed.
	survivor *machine
}

func (j *outageJudge) check() {
	w := j.w
	for _, a := range everyKind {
		if j.histories[a] == nil || len(w.worksOn(a)) > 0 || !slices.Contains(w.apps, a) {
			j.histories[a] = &appHistory{}
			continue
		}

		h := j.histories[a]
		wasBroken := h.brokenFor >= brokenNoticedWithin && !h.metFault
		if j.calm {
			h.brokenFor += tickEvery
		} else if !wasBroken {
			h.metFault = true
		}

		if wasBroken && (w.node1.names(a) || w.node2.names(a)) {
			w.violate(8, "%s was already broken, but is part of an outage", a.name)
		}
		if j.survivor != nil && h.lostWith == j.survivor.other() && !j.survivor.names(a) {
			w.violate(8, "%s went down with %s, but %s doesn't report it", a.name, h.lostWith.name, j.survivor.name)
		}
	}
}

// takeDown returns when the other server must have noticed.
func (j *outageJudge) takeDown(victim *machine, apply func(*machine), restartSurvivor bool) {
	w := j.w
	j.calm, j.survivor = false, nil

	var onlyThere []*app
	for _, a := range w.apps {
		if slices.Equal(w.worksOn(a), []*machine{victim}) {
			onlyThere = append(onlyThere, a)
		}
	}
	for _, h := range j.histories {
		h.lostWith = nil // a server that goes down forgets the earlier outage
	}

	apply(victim)
	for _, a := range onlyThere {
		j.histories[a].lostWith = victim
	}

	if restartSurvivor {
		victim.other().kill()
	}
	w.run(outageNoticedWithin)
	j.survivor = victim.other()
}

func changeApps(w *world, r *rand.Rand, percent int) {
	for _, a := range everyKind {
		if r.IntN(100) >= percent {
			continue
		}

		defects := []defect{{}, {}, slowStart, failingProbe, missingImage}
		if i := r.IntN(len(defects) + 1); i < len(defects) {
			w.install(a)
			w.setDefect(a, defects[i])
		} else {
			w.logf("%s is deleted", a.name)
			w.uninstall(a)
		}
	}
}

// Servers go down in turn, while applications start slowly, break, are repaired, and are deleted.
func TestOutage_RandomApplications(t *testing.T) {
	for seed := range testenv.Seeds(*seeds) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			simulate(t, func(w *world) { runApplicationHistory(w, rand.New(rand.NewPCG(seed, 2))) })
		})
	}
}

func runApplicationHistory(w *world, r *rand.Rand) {
	w.install(everyKind...)
	w.switchDown = r.IntN(2) == 0
	w.run(returnEndsWithin)

	j := &outageJudge{w: w, histories: map[*app]*appHistory{}, calm: true}
	w.afterTick = j.check
	changeApps(w, r, 70)
	w.run(brokenNoticedWithin + 2*tickEvery)

	for range 3 {
		changeApps(w, r, 25)
		w.run([]time.Duration{tickEvery, idleEvery, brokenNoticedWithin}[r.IntN(3)])

		way, victim := waysDown[r.IntN(len(waysDown))], w.machines()[r.IntN(2)]
		w.logf("event: %s (%s)", way.name, victim.name)
		j.takeDown(victim, way.apply, r.IntN(3) == 0)
		changeApps(w, r, 25)
		w.run(idleEvery)

		j.survivor = nil // a server's return can interrupt the other's reports
		victim.bringBack()
		j.survivor = victim.other()
		w.run([]time.Duration{holdOff, returnEndsWithin}[r.IntN(2)])
	}

	// What was already broken stays so, and must not keep the cluster from being healthy.
	for _, a := range everyKind {
		if h := j.histories[a]; h.metFault {
			w.uninstall(a)
		}
	}
	w.await("both are healthy", returnEndsWithin, func() bool { return w.node1.healthy() && w.node2.healthy() })
}
