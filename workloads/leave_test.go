package workloads

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/workloads/rules"
)

// outOfService returns the apps that have a pod which isn't ready, or is missing from a Service.
func (w *world) outOfService() (names []string) {
	for _, p := range w.pods {
		lacks := func(s *service) bool { return !w.sendsTo(s, p) }
		if !rules.PodReady(&p.Pod) || slices.ContainsFunc(p.services(), lacks) {
			names = append(names, p.app.name)
		}
	}
	slices.Sort(names)
	return names
}

func TestManager_OnlyCoveredReplicasLeaveEarly(t *testing.T) {
	// node1 is the primary, and node2 leads the controllers.
	for victim, want := range map[string][]string{
		"node1": {"api", "blue", "editor", "web"},
		"node2": {"api", "green", "web"},
	} {
		for name, inject := range briefFaults {
			t.Run(victim+"/"+name, func(t *testing.T) {
				simulate(t, func(w *world) {
					w.installServedApps()
					j, m := watchForHarm(w), w.machine(victim)

					inject(m, longestBriefFault)
					j.run(leaveAfter - observeEvery)
					w.require("all pods stay at first", len(w.outOfService()) == 0)

					j.run(longestBriefFault - leaveAfter)
					got := w.outOfService()
					w.require(fmt.Sprint(want, " have left, not ", got), slices.Equal(got, want))
					lingers := func(p *pod) bool { return w.isEndpoint(p) && !rules.PodReady(&p.Pod) }
					w.require("the slices agree, even without a controller", w.countPods(lingers) == 0)
					w.require("its API server has left", !m.isAPIEndpoint() && !m.registered())
					w.require("watches are reset", m.watchResets > 0)

					j.run(2*tickEvery + backWithin)
					w.require("all pods are back", len(w.outOfService()) == 0)
				})
			})
		}
	}
}

func TestManager_NoReplicaLeavesInDoubt(t *testing.T) {
	for name, inject := range map[string]func(*world){
		"only the witness hears it": func(w *world) { w.peerLinkCut = true },
		"kineshim is stopped":       func(w *world) { w.node2.kineshimStopped = true },
		"failover is paused": func(w *world) {
			w.paused = true
			w.node2.unplugged = true
		},
		"the witness is down": func(w *world) {
			w.witnessDown = true
			w.node2.unplugged = true
		},
		"a hold-off is in effect": func(w *world) {
			w.witnessDown = true
			w.node2.unplugged = true
			w.run(moveAfter)
			w.witnessDown = false
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				w.installServedApps()
				w.onStep = func(s step) error {
					w.t.Errorf("%s acts: %s", s.by.name, s.what)
					return nil
				}

				inject(w)
				w.run(3 * moveAfter)
			})
		})
	}
}

func TestManager_AllElseWaitsForMoveAfter(t *testing.T) {
	simulate(t, func(w *world) {
		w.installServedApps()
		j := watchForHarm(w)
		w.node2.powerOff()
		j.run(moveAfter - moment)

		w.onStep = nil
		w.awaitRescue(w.node1, moveAfter)
	})
}

// The first server's replica is no substitute, whichever of its Pod and its EndpointSlice still says so.
func TestManager_LastReplicaStaysAfterHalfARemoval(t *testing.T) {
	for _, refused := range []string{"PATCH pods", "PATCH endpointslices"} {
		for gap := time.Duration(0); gap < statusEvery; gap += 7 * moment {
			t.Run(fmt.Sprint(refused, "/", gap), func(t *testing.T) {
				simulate(t, func(w *world) {
					w.awaitRecovery()
					j := watchForHarm(w)
					j.interrupt = func(s step) error {
						if s.by == w.node1 && strings.HasPrefix(s.what, refused) {
							return errInjected
						}
						return nil
					}

					w.endpointsStuck = true
					w.node2.freeze(longestBriefFault)
					j.run(longestBriefFault + gap)
					w.node1.freeze(longestBriefFault)
					j.run(longestBriefFault)

					w.endpointsStuck = false
					j.run(2*tickEvery + backWithin)
				})
			})
		}
	}
}

// node1 is frozen with its decision made. node2 returns, and takes out node1's replica in turn.
func TestManager_FrozenSurvivorDropsItsDecision(t *testing.T) {
	simulate(t, func(w *world) {
		w.awaitRecovery()
		j := watchForHarm(w)
		j.interrupt = func(step) error {
			j.interrupt = nil
			w.node2.unplugged = false
			w.node1.freeze(longestBriefFault)
			return nil
		}

		w.node2.unplugged = true
		j.run(2*longestBriefFault + 2*tickEvery + backWithin)
		w.require("node1 was frozen", j.interrupt == nil)
	})
}
