package site

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"sync"
	"testing"
	"time"
)

const (
	// longestBriefFault is long enough for replicas to leave their Services, and too short for pods to move.
	longestBriefFault = 3500 * time.Millisecond
	// backWithin is how long they may stay out once their server reaches the datastore.
	backWithin = 15 * time.Second
)

// allEndpoints has the number of ready endpoints of each Service.
var allEndpoints = map[string]int{
	"web": 2, "traefik": 2, "coredns": 2, "kubernetes": 2, "till": 1, "till-pods": 1, "db": 1,
}

var briefFaults = []struct {
	name   string
	inject func(primary, standby *Host)
}{
	{"the standby's cable", func(_, standby *Host) { standby.PullCable(longestBriefFault) }},
	{"the primary's cable", func(primary, _ *Host) { primary.PullCable(longestBriefFault) }},
	{"a frozen standby", func(_, standby *Host) { standby.Freeze(longestBriefFault) }},
	{"a frozen primary", func(primary, _ *Host) { primary.Freeze(longestBriefFault) }},
	{"a second of each", func(primary, standby *Host) {
		primary.PullCable(time.Second)
		time.Sleep(2 * time.Second)
		standby.Freeze(time.Second)
	}},
	// The standby is still behind, so the primary wakes up with its role, and with its old diagnosis.
	{"the standby, and the primary at once", func(primary, standby *Host) {
		standby.PullCable(longestBriefFault)
		primary.Freeze(longestBriefFault)
	}},
	// The datastore fails over twice, probably before the first server's replicas are back.
	{"the primary, and then its successor", func(primary, standby *Host) {
		primary.Freeze(longestBriefFault)
		primary.site.Primary()
		standby.PullCable(longestBriefFault)
	}},
}

// identities prints what changes if a pod is deleted or restarted, or a Node is tainted or not Ready.
const identities = `k3s kubectl get pods -A -o jsonpath='{range .items[*]}{.metadata.name} {.metadata.uid} ` +
	`{.metadata.deletionTimestamp} {..restartCount} {..containerID}{"\n"}{end}'
	k3s kubectl get nodes -o jsonpath='{range .items[*]}{.metadata.name} {.spec} ` +
	`{.status.conditions[?(@.type=="Ready")].lastTransitionTime}{"\n"}{end}'`

func TestWorkloads_BriefSilenceDoesNoHarm(t *testing.T) {
	s := newShop(t)
	s.installIngress()
	s.installPlugs()
	s.Node1.Run("k3s kubectl wait --for=condition=Ready pod --all --timeout 2m")

	servers := []apiServer{s.Node1.apiServer(), s.Node2.apiServer()}
	endpoints := s.watchEndpoints(servers...)
	s.awaitAllEndpoints(endpoints)
	before := s.Node1.Run(identities)
	time.Sleep(steady)
	s.inbox.mu.Lock()
	earlierAlarms := len(s.inbox.all)
	s.inbox.mu.Unlock()

	began := time.Now()
	for _, fault := range briefFaults {
		primary, standby := s.Primary()
		injected := time.Now()
		fault.inject(primary, standby)
		ended := time.Now()
		reached := s.awaitDatastore(servers)

		time.Sleep(steady) // also ends any hold-off, which would hide the next fault
		back := max(0, s.awaitAllEndpoints(endpoints).Sub(reached))
		s.Logf("%s: the datastore answers %.1f s after the fault, and %.1f s later these are complete again: %v",
			fault.name, reached.Sub(ended).Seconds(), back.Seconds(), endpoints.changedSince(injected))
		if back > backWithin {
			t.Errorf("%s: the limit is %v", fault.name, backWithin)
		}
		if now := primary.until(identities); now != before {
			t.Fatalf("%s: pods or Nodes have changed:\n%s", fault.name, now)
		}
	}

	replicated := []string{"coredns", "kubernetes", "traefik", "web"}
	if changed := endpoints.changedSince(began); !slices.Equal(changed, replicated) {
		t.Errorf("the endpoints of %v have changed, but those of %v should have", changed, replicated)
	}
	for _, problem := range endpoints.problems() {
		t.Error(problem)
	}
	s.requireOnlyWithdrawals()
	s.requireNoCallForAction(earlierAlarms)
}

// awaitDatastore returns when the last server has reached it.
func (s *shop) awaitDatastore(servers []apiServer) time.Time {
	var readers sync.WaitGroup
	for _, api := range servers {
		readers.Go(func() {
			for end := time.Now().Add(time.Minute); problem(api.readDatastore()) != ""; {
				if time.Now().After(end) {
					s.t.Error("a server doesn't reach the datastore")
					return
				}
			}
		})
	}
	readers.Wait()
	return time.Now()
}

// awaitAllEndpoints returns since when they are ready.
func (s *shop) awaitAllEndpoints(endpoints *endpointLog) (since time.Time) {
	s.t.Helper()
	s.await("all endpoints are ready", func() string {
		var ready map[string]int
		if ready, since = endpoints.latest(); maps.Equal(ready, allEndpoints) {
			return ""
		}
		return problem(fmt.Errorf("these are: %v", ready))
	})
	return since
}

func (s *shop) requireOnlyWithdrawals() {
	s.t.Helper()
	events := s.Node1.events()
	s.Logf("kineshim's Events:\n%s", events)

	if !regexp.MustCompile(`ServerSilent +pod/web-`).MatchString(events) {
		s.t.Error("no replica was taken out of its Service")
	}
	lasting := regexp.MustCompile("ServerLost|Deleted|Lease|Evicted|TakingOver|Fencing")
	if found := lasting.FindString(events); found != "" {
		s.t.Errorf("there is an Event with %q", found)
	}
	if n := s.timesSwitchedOff(); n > 0 {
		s.t.Errorf("a server was switched off %d times", n)
	}
}

// requireNoCallForAction checks the alarms after the first ones. The failovers prove that alarms arrive.
func (s *shop) requireNoCallForAction(skipped int) {
	s.t.Helper()
	s.inbox.mu.Lock()
	defer s.inbox.mu.Unlock()
	alarms := s.inbox.all[skipped:]
	if len(alarms) == 0 {
		s.t.Error("no failover was reported")
	}
	for _, m := range alarms {
		if m.Act {
			s.t.Errorf("an alarm asks for action: %s", m.Text)
		}
	}
}
