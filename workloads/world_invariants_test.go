package workloads

import (
	"fmt"
	"slices"
	"time"

	core "k8s.io/api/core/v1"
	discovery "k8s.io/api/discovery/v1"

	"kineshim/workloads/rules"
)

// The numbers are those of the invariants in DESIGN.md. No check reads a manager's state.

const (
	// noticeWithin is how long after a tick a manager may still act on it: the next tick, and an observation.
	noticeWithin = tickEvery + observeEvery
	// slowPass replaces it while writes are slow, because a pass decides first and then writes.
	slowPass = time.Minute
)

// evidence is what a manager could know about a machine.
type evidence struct {
	// silentFor is how long both observers have heard nothing, and lostAt when it last counted as lost.
	silentFor time.Duration
	lostAt    time.Time
	// silentAt is when it had last been silent for leaveAfter, or was lost.
	silentAt time.Time
	// heardPeerAt is when it last heard the other kineshim, and cutUntil when it last couldn't reach its machine.
	heardPeerAt, cutUntil time.Time
	// provenOff means that a switch or an operator has said so since the last sign of life. provenAt is when
	// that was last true.
	provenOff bool
	provenAt  time.Time
	// cutAnnouncedAt is when the annotation was set, and cutFinished means that the switch has read off since.
	cutAnnouncedAt time.Time
	cutFinished    bool
	// switchedOnAt is when shimctl node on last used its switch.
	switchedOnAt time.Time
}

// recordSilence accounts for the time that is about to pass.
func (m *machine) recordSilence(next time.Duration) {
	if !m.online() {
		m.silentFor += next
	}
	interrupted := m.online() || !m.other().reachesWitness()
	if interrupted && !m.other().frozen() { // a frozen observer can't notice
		m.silentFor = 0
	}
	if m.hearsPeer() {
		m.heardPeerAt = time.Now()
	}
	if !m.reachesPeer() {
		m.cutUntil = time.Now().Add(next)
	}

	unheardFor := m.silentFor + observeEvery                     // the last sign of life may be that much older
	if unheardFor+m.w.pingTimeout >= leaveAfter || m.provenOff { // so may the result of a ping
		m.silentAt = time.Now()
	}
	if m.provenOff {
		m.provenAt = time.Now()
	}
	if unheardFor >= moveAfter || m.provenOff {
		m.lostAt = time.Now()
	}
	if m.reachesPeer() || m.online() && m.other().reachesWitness() {
		m.provenOff = false
	}
}

func (w *world) violate(invariant int, format string, args ...any) {
	w.t.Errorf("at %v, invariant %d: %s", time.Since(w.began), invariant, fmt.Sprintf(format, args...))
}

// recent reports whether a pass may still be acting on what was true at that time.
func (w *world) recent(at time.Time) bool {
	if time.Since(w.delayedUntil) <= noticeWithin {
		return time.Since(at) <= slowPass
	}
	return time.Since(at) <= noticeWithin
}

func (w *world) checkLost(m *machine, action string) {
	switch {
	case w.recent(m.lostAt):
	case m.other().hearsPeer():
		w.violate(6, "kineshim on %s is heard: %s", m.name, action)
	default:
		w.violate(1, "%s is not lost: %s", m.name, action)
	}
}

func (w *world) checkSilent(m *machine, action string) {
	if !w.recent(m.silentAt) {
		w.violate(9, "%s hasn't been silent for %v: %s", m.name, leaveAfter, action)
	}
}

// checkLeaving judges the removal of a pod from its Services, other than before an eviction.
func (w *world) checkLeaving(p *pod) {
	m := w.machine(p.Spec.NodeName)
	if w.recent(m.lostAt) {
		return
	}

	w.checkSilent(m, p.Name+" leaves its Services")
	if !w.mayLeaveEarly(p) {
		w.violate(9, "%s leaves its Services, but %s is not lost", p.Name, m.name)
	}
}

func (w *world) mayLeaveEarly(p *pod) bool {
	if p.app.controller != "Deployment" || p.app.kind != rules.Stateless {
		return false
	}

	elsewhere := w.machine(p.Spec.NodeName).other()
	needsPod := func(s *service) bool { return s.headless || !w.recent(w.readyAt[placement{s, elsewhere.name}]) }
	return len(p.services()) > 0 && !slices.ContainsFunc(p.services(), needsPod)
}

func (w *world) checkSliceChange(s, old *discovery.EndpointSlice) {
	if len(w.apiEndpoints.Endpoints) == 0 {
		w.violate(9, "the Service kubernetes has no endpoint")
	}
	for _, p := range w.pods {
		if hasReady(old, p) && !hasReady(s, p) {
			w.checkLeaving(p)
		}
	}
}

func (w *world) checkProof(m *machine, action string) {
	if !m.provenOff && !w.recent(m.provenAt) {
		w.violate(2, "no proof that %s is off: %s", m.name, action)
	}
}

func (w *world) checkDeletion(p *pod, eviction, forced bool) {
	m := w.machine(p.Spec.NodeName)
	if p.app.kind == rules.Pinned {
		w.violate(4, "pinned pod %s is deleted", p.Name)
	}
	if !eviction {
		w.checkLost(m, "deletion of "+p.Name)
	}
	if forced && p.app.kind == rules.Exclusive {
		w.checkProof(m, "forced deletion of "+p.Name)
		if m.containers[p.UID] != nil {
			w.violate(2, "%s is force-deleted while it runs", p.Name)
		}
	}
}

func (w *world) checkExclusivePods() {
	for _, a := range w.apps {
		if a.kind == rules.Exclusive && w.node1.runs(a)+w.node2.runs(a) > a.replicas {
			w.violate(2, "%s runs twice", a.name)
		}
	}
}

func (w *world) checkNodeChange(m *machine, old *core.Node) {
	added := func(key string) bool { return old.Annotations[key] == "" && m.node.Annotations[key] != "" }
	if added(rules.LostAnnotation) || rules.Ready(old) && !rules.Ready(m.node) {
		w.checkLost(m, "its Node is marked as lost")
	}
	if added(rules.SwitchedOffAnnotation) {
		w.checkProof(m, "it is reported as switched off")
	}
	if added(rules.FencedAnnotation) {
		m.cutAnnouncedAt = time.Now()
		m.cutFinished = false
	}
	for _, taint := range m.node.Spec.Taints {
		if slices.Contains(old.Spec.Taints, taint) {
			continue
		}
		w.checkLost(m, "taint "+taint.Key)
		if taint.Effect == core.TaintEffectNoExecute {
			w.violate(4, "taint %s evicts pods", taint.Key)
		}
		if taint.Key != core.TaintNodeOutOfService {
			continue
		}
		w.checkProof(m, "taint "+taint.Key)
		if len(m.containers) > 0 {
			w.violate(2, "%s is declared out of service while it runs pods", m.name)
		}
	}
}

func (w *world) checkCut(by, target *machine) {
	switch {
	case time.Since(target.lostAt) > noticeWithin:
		w.violate(1, "power cut, but %s is not lost", target.name)
	case by.hearsPeer():
		w.violate(6, "power cut, but kineshim on %s is heard", target.name)
	case !by.hasLeaderLease():
		w.violate(3, "power cut without the leader lease")
	case w.paused:
		w.violate(3, "power cut while failover is paused")
	case target.node.Annotations[rules.FencedAnnotation] == "":
		w.violate(3, "power cut without the annotation")
	case time.Since(target.switchedOnAt) < bootTime:
		w.violate(3, "power cut during the boot after shimctl node on")
	case target.cutFinished:
		w.violate(3, "power cut after the switch has read off")
	case time.Since(target.cutAnnouncedAt) > time.Minute:
		w.violate(3, "power cut over a minute after the annotation")
	}
}

func (w *world) checkTakeOver(by *machine) {
	c := by.other().node.Status.Conditions[0]
	if c.Status == core.ConditionTrue && !w.recent(c.LastTransitionTime.Time) {
		w.violate(6, "switchover away from a Ready Node")
	}
	if n := len(w.takeOvers); n > 0 && w.takeOvers[n-1].After(by.process.startedAt) {
		if time.Since(w.limitedSince) < 10*time.Minute {
			w.violate(6, "two switchovers within ten minutes, without a restart")
		}
	}
	if time.Since(w.limitedSince) >= 10*time.Minute {
		w.limitedSince = time.Now()
	}
}

// awaitRescue waits until the survivor runs all pods that can move.
func (w *world) awaitRescue(survivor *machine, limit time.Duration) {
	w.t.Helper()
	w.await("web and db run on "+survivor.name, limit, func() bool {
		return survivor.runs(web) == web.replicas && survivor.runs(db) == db.replicas
	})
}

// awaitRecovery ends the faults, and waits until no trace of them is left.
func (w *world) awaitRecovery() {
	w.t.Helper()
	w.heal()
	w.await("both Nodes are in service, and all pods are ready and spread", 3*time.Minute, func() bool {
		ready := w.countPods(func(p *pod) bool { return rules.PodReady(&p.Pod) })
		complete := !slices.ContainsFunc(allApps, func(a *app) bool { return w.node1.runs(a)+w.node2.runs(a) != a.replicas })
		return w.node1.inService() && w.node2.inService() && complete && ready == len(w.pods) && w.node1.runs(web) == 1
	})
}

func (m *machine) inService() bool {
	lasting := []string{rules.ServerAnnotation, rules.HostnameAnnotation, rules.TookOverAnnotation,
		rules.TookBackAnnotation}
	for key := range m.node.Annotations {
		if !slices.Contains(lasting, key) {
			return false
		}
	}
	return m.hasAPI() && !m.node.Spec.Unschedulable && len(m.node.Spec.Taints) == 0
}
