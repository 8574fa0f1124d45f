package workloads

import (
	"slices"
	"testing"
	"time"

	pb "kineshim/proto"
)

func TestManager_SpreadsAtEveryPhaseOfTheKubelet(t *testing.T) {
	for phase := time.Duration(0); phase < statusEvery; phase += tickEvery {
		t.Run(phase.String(), func(t *testing.T) {
			simulate(t, func(w *world) {
				w.node1.statusPhase = phase
				maintenance(w)
			})
		})
	}
}

func TestManager_RefusesSecondMaintenance(t *testing.T) {
	simulate(t, func(w *world) {
		w.require("the first succeeds", w.node2.startMaintenance() == nil)
		w.require("the second is refused", w.node1.startMaintenance() != nil)
		w.require("node1 isn't cordoned", !w.node1.node.Spec.Unschedulable)
	})
}

func TestManager_DrainWaitsOutOnlyBriefSilence(t *testing.T) {
	for _, request := range []*pb.DrainRequest{{Check: true}, {}} {
		simulate(t, func(w *world) {
			w.peerLinkCut = true
			w.require("a lasting silence is refused", w.node1.drain(request) != nil)
			w.require("node1 isn't cordoned", !w.node1.node.Spec.Unschedulable)
		})

		simulate(t, func(w *world) {
			began := time.Now()
			w.peerLinkCut = true
			w.afterTick = func() { w.peerLinkCut = time.Since(began) < time.Second }
			w.require("the drain succeeds", w.node1.drain(request) == nil)
		})
	}
}

func TestManager_LiftsMaintenanceOfSurvivor(t *testing.T) {
	simulate(t, func(w *world) {
		w.require("the drain succeeds", w.node1.startMaintenance() == nil)
		w.node2.powerOff()
		w.awaitRescue(w.node1, 10*time.Second)
		w.awaitRecovery()
	})
}

func TestManager_KeepsForeignCordon(t *testing.T) {
	simulate(t, func(w *world) {
		w.node2.node.Spec.Unschedulable = true
		w.require("the drain succeeds", w.node2.startMaintenance() == nil)
		w.require("maintenance end is refused", w.node2.endMaintenance() != nil)
		w.run(2 * idleEvery)
		w.require("node2 stays cordoned", w.node2.node.Spec.Unschedulable)
	})
}

func TestManager_SpreadsOnlyPodsWithoutRequests(t *testing.T) {
	simulate(t, func(w *world) {
		w.require("the drain succeeds", w.node2.startMaintenance() == nil)
		w.require("maintenance ends", w.node2.endMaintenance() == nil)
		before := slices.Clone(w.pods)
		evicted := func(p *pod) bool { return p.DeletionTimestamp != nil }
		w.endpointsStuck = true
		w.run(time.Minute)
		w.require("no pod is evicted while it is an endpoint", !slices.ContainsFunc(before, evicted))
		w.awaitRecovery()
		p := before[slices.IndexFunc(before, evicted)]
		w.require("the proxies have had time", p.DeletionTimestamp.Sub(p.servedAt) >= spreadLag)
	})
}

func TestManager_SpreadsNoPodThatIsReadyAgain(t *testing.T) {
	for phase := time.Duration(0); phase < statusEvery; phase += time.Second {
		t.Run(phase.String(), func(t *testing.T) {
			simulate(t, func(w *world) {
				w.require("the drain succeeds", w.node2.startMaintenance() == nil)
				w.require("maintenance ends", w.node2.endMaintenance() == nil)
				before := slices.Clone(w.pods)
				evicted := func(p *pod) bool { return p.DeletionTimestamp != nil }
				w.node1.statusPhase = phase
				w.faults = faults{writeLatency: time.Second} // the kubelet may come between a read and the eviction
				w.await("a pod is evicted", 2*time.Minute, func() bool { return slices.ContainsFunc(before, evicted) })
				p := before[slices.IndexFunc(before, evicted)]
				w.require("the proxies have had time", p.DeletionTimestamp.Sub(p.servedAt) >= spreadLag)
			})
		})
	}
}

func TestManager_StopsSpreadingToSilentServer(t *testing.T) {
	simulate(t, func(w *world) {
		w.require("the drain succeeds", w.node2.startMaintenance() == nil)
		w.require("maintenance ends", w.node2.endMaintenance() == nil)
		before := slices.Clone(w.pods)
		w.await("a pod leaves its Services", time.Minute, func() bool { return w.countPods(w.isEndpoint) < len(before) })
		w.node2.powerOff()
		w.run(time.Minute)
		w.require("all pods stay", slices.Equal(before, w.pods))
	})
}
