package main

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	. "kineshim/cmd/shimctl/internal/clitest"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/proto"
	"kineshim/status/checks"
	"kineshim/status/checks/checkstest"
	"kineshim/status/collector"
	"kineshim/status/healthtest"
)

// serverState is the true state of a server.
type serverState string

const (
	working     serverState = "working"
	k3sBroken   serverState = "k3s broken"
	k3sStarting serverState = "k3s starting"
	dead        serverState = "dead"
	shutDown    serverState = "shut down"
)

func (s serverState) isSilent() bool { return s == dead || s == shutDown }

// applicationKind decides what can bring an application back.
type applicationKind string

const (
	exclusive      applicationKind = "exclusive"
	optedIn        applicationKind = "opted-in"
	beingRecovered applicationKind = "underway"
	obstructed     applicationKind = "obstructed"
	backedUp       applicationKind = "saved"
	halfBackedUp   applicationKind = "half"
	neverBackedUp  applicationKind = "unsaved"
	selectsItsNode applicationKind = "selector"
)

var applicationKinds = []applicationKind{
	exclusive, optedIn, beingRecovered, obstructed, backedUp, halfBackedUp, neverBackedUp, selectsItsNode,
}

// outageState is an outage as the primary a sees it. At least one server can't run pods.
type outageState struct {
	servers      map[string]serverState
	applications map[string]applicationKind
	// provenOff means that an operator has run node off b.
	provenOff, paused bool
	silentFor         time.Duration
	now               time.Time
}

func generateOutage(seed uint64) outageState {
	random := rand.New(rand.NewPCG(seed, 0))
	pick := func(all ...serverState) serverState { return all[random.IntN(len(all))] }

	s := outageState{
		servers:      map[string]serverState{"a": pick(working, working, working, k3sBroken, k3sStarting)},
		applications: map[string]applicationKind{},
		paused:       random.IntN(10) == 0,
		silentFor:    time.Duration(random.IntN(600)) * time.Second,
		now:          time.Date(2027, 1, 8, 17, 14, 0, 0, time.UTC),
	}
	s.servers["b"] = pick(dead, dead, dead, shutDown, k3sBroken, k3sStarting)
	if s.servers["a"] != working && random.IntN(3) == 0 {
		s.servers["b"] = working
	}
	s.provenOff = s.servers["b"].isSilent() && random.IntN(4) == 0

	for i := range 1 + random.IntN(1<<random.IntN(6)) {
		kind := applicationKinds[random.IntN(len(applicationKinds))]
		cannotOccur := (kind == beingRecovered && s.lost() != "b") || (kind == beingRecovered && s.servers["b"] != dead) ||
			(kind == exclusive && s.provenOff)
		if cannotOccur {
			kind = backedUp
		}
		s.applications[fmt.Sprintf("shop/%s%d", kind, i)] = kind
	}
	return s
}

// lost returns the only server that can't run pods; "" if both can't.
func (s outageState) lost() string {
	switch {
	case s.servers["a"] == working:
		return "b"
	case s.servers["b"] == working:
		return "a"
	}
	return ""
}

func (s outageState) survivor() string { return map[string]string{"a": "b", "b": "a"}[s.lost()] }

// recovers reports whether the application returns without an operator.
func (s outageState) recovers(name string) bool {
	kind := s.applications[name]
	return kind == beingRecovered || (kind == optedIn && s.lost() == "b" && s.servers["b"] == dead && !s.paused)
}

// report collects the conditions that the parts return in this state.
func (s outageState) report() health.Report {
	st := Current()
	if s.servers["b"].isSilent() {
		st = Cloning()
		st.NotArmed = []string{"the standby b is not reachable"}
		st.Nodes[1] = &proto.NodeStatus{
			Name: "b", Role: "data", Health: "unreachable", State: &proto.NodeState{Leaving: s.servers["b"] == shutDown},
		}
	}

	own := slices.Concat(checks.Datastore(st, s.now), s.nodeConditions(), s.podConditions(), healthtest.Passed("a", "b"))
	return (&collector.Collector{Self: "a"}).Collect(s.now, own, checkstest.Members(st))
}

func (s outageState) nodeConditions() (all []health.Condition) {
	for name, state := range s.servers {
		if state != working {
			all = append(all, health.Fail(healthcode.NodeNotReady, name, observed.UnreadyNode{Starting: state == k3sStarting}))
		}
	}
	if state := s.servers["a"]; state != working {
		all = append(all, health.Fail(healthcode.AddressWithoutNode, "", observed.AddressOnUnreadyNode{
			Server: "a", Starting: state == k3sStarting, Alternative: s.survivor(),
		}))
	}
	return all
}

func (s outageState) podConditions() []health.Condition {
	outage := observed.PodOutage{Survivor: s.survivor()}
	for _, name := range []string{"a", "b"} {
		if state := s.servers[name]; state != working {
			outage.Down = append(outage.Down, observed.DownServer{
				Name: name, Silent: state.isSilent(), Expected: state == shutDown, Starting: state == k3sStarting,
			})
		}
	}

	waiting := observed.WaitingPods{PodOutage: outage, NeedsProof: true, Paused: s.paused}
	pinned := observed.PinnedPods{
		PodOutage: outage, Now: s.now, Off: s.provenOff, Paused: s.paused, Stopped: s.servers["b"] == shutDown,
		SilentSince: s.now.Add(-s.silentFor),
	}
	// Unless a recovery has begun, the forecast is from before the failure.
	forecast := health.Pass(healthcode.VolumeRecoveryUnready, cmp.Or(s.survivor(), "a"))

	for _, name := range slices.Sorted(maps.Keys(s.applications)) {
		kind := s.applications[name]
		if kind == exclusive {
			waiting.Workloads = append(waiting.Workloads, name)
			continue
		}

		a := s.pinnedApplication(name)
		pinned.Workloads = append(pinned.Workloads, name)
		pinned.Applications = append(pinned.Applications, a)
		if a.OptedIn {
			one := healthcode.Recovery{Application: name, Running: kind == beingRecovered, Percent: 40}
			if kind == obstructed {
				one.Obstacle = "its image is missing"
			}
			forecast = forecast.Add(healthcode.Recoveries, one)
		}
	}

	return []health.Condition{
		forecast,
		keepingDown(healthcode.PodsWaiting, waiting.Workloads, waiting),
		keepingDown(healthcode.PodsPinned, pinned.Workloads, pinned),
	}
}

func (s outageState) pinnedApplication(name string) observed.PinnedApplication {
	kind := s.applications[name]
	a := observed.PinnedApplication{
		Name: name, OptedIn: kind == optedIn || kind == beingRecovered || kind == obstructed,
		Claims: []observed.PinnedClaim{{Ref: name + "-data", BackupAt: s.now.Add(-10 * time.Minute)}},
	}

	switch kind {
	case halfBackedUp:
		a.Claims = append(a.Claims, observed.PinnedClaim{Ref: name + "-cache", Excluded: true})
	case neverBackedUp:
		a.Claims[0].BackupAt = time.Time{}
	case selectsItsNode:
		a.AlsoPinnedBy = "nodeSelector"
	}
	return a
}

func keepingDown(code health.Code, applications []string, params any) health.Condition {
	if len(applications) == 0 {
		return health.Pass(code, "")
	}
	c := health.Fail(code, "", params)
	c.Applications = applications
	return c
}
