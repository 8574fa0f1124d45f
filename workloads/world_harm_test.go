package workloads

import (
	"cmp"
	"regexp"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/workloads/rules"
)

// reversible matches the effects that Kubernetes undoes when the machine returns.
var reversible = regexp.MustCompile(`^(PATCH pods/\S+ status|PATCH endpointslices/|deletes the key )`)

// harmJudge checks after each moment that brief faults have done no harm.
type harmJudge struct {
	w *world
	// startedAt has the pods from before the faults, and versions those of the Nodes.
	startedAt map[*pod]time.Time
	versions  map[*machine]string
	// apartAt is when a server last didn't reach the datastore.
	apartAt map[*machine]time.Time
	// contactAt is when the servers last had contact, and longCutAt when that was last moveAfter ago.
	contactAt, longCutAt time.Time
	// failingSince has each server's conditions that ask for action.
	failingSince map[*machine]map[string]time.Time
	// interrupt is called at each step, and may be nil.
	interrupt func(step) error
}

func watchForHarm(w *world) *harmJudge {
	j := &harmJudge{w: w, startedAt: map[*pod]time.Time{}, versions: map[*machine]string{},
		apartAt: map[*machine]time.Time{}, failingSince: map[*machine]map[string]time.Time{}, contactAt: time.Now()}
	for _, p := range w.pods {
		j.startedAt[p] = p.startedAt
	}
	for _, m := range w.machines() {
		j.versions[m] = m.node.ResourceVersion
	}

	w.onStep = j.checkStep
	return j
}

func (j *harmJudge) run(d time.Duration) {
	for range d / moment {
		j.w.run(moment)
		j.recordContact()
		j.checkPods()
		for _, m := range j.w.machines() {
			j.w.require("the Node of "+m.name+" is unchanged", m.node.ResourceVersion == j.versions[m])
			j.checkReturn(m)
			j.checkConditions(m)
		}
	}
}

func (j *harmJudge) checkStep(s step) error {
	if !reversible.MatchString(s.what) {
		j.w.violate(9, "%s does what doesn't undo itself: %s", s.by.name, s.what)
	}
	if j.interrupt == nil {
		return nil
	}
	return j.interrupt(s)
}

func (j *harmJudge) checkPods() {
	w := j.w
	w.require("no pod is added or removed", len(w.pods) == len(j.startedAt))

	served := map[*service]bool{}
	for _, p := range w.pods {
		w.require(p.Name+" keeps running", p.DeletionTimestamp == nil && p.startedAt.Equal(j.startedAt[p]))
		for _, s := range p.services() {
			// The slices follow a pod that isn't ready as soon as the controllers run.
			served[s] = served[s] || w.sendsTo(s, p) && rules.PodReady(&p.Pod)
		}
	}
	for s, ok := range served {
		w.require("the Service "+s.name+" has an endpoint", ok)
	}
}

func (j *harmJudge) checkReturn(m *machine) {
	w := j.w
	if !m.hasDatastore() {
		j.apartAt[m] = time.Now()
	}
	if time.Since(j.apartAt[m]) < backWithin {
		return
	}

	w.require("the API server of "+m.name+" is back", m.isAPIEndpoint())
	controllersRun := time.Since(j.apartAt[w.leader()]) > tickEvery
	for _, p := range w.pods {
		if p.Spec.NodeName != m.name {
			continue
		}

		w.require(p.Name+" is ready", rules.PodReady(&p.Pod))
		for _, s := range p.services() {
			w.require(p.Name+" is back in "+s.name, w.sendsTo(s, p) || !controllersRun)
		}
	}
}

// recordContact ignores a contact that is too short for a manager to notice.
func (j *harmJudge) recordContact() {
	w := j.w
	if time.Since(w.node1.cutUntil) > w.pingTimeout+observeEvery {
		j.contactAt = time.Now()
	}
	if time.Since(j.contactAt) >= moveAfter-observeEvery {
		j.longCutAt = time.Now()
	}
}

// checkConditions lets a condition ask for action only in two cases, and never until its alarm is due: a request
// has really failed, or the faults together have kept the servers apart for moveAfter.
func (j *harmJudge) checkConditions(m *machine) {
	if m.process == nil || m.frozen() {
		return
	}

	failedAt := m.process.failedAt.Load()
	requestFailed := failedAt != nil && time.Since(*failedAt) <= idleEvery+longestBriefFault
	wereApart := time.Since(j.longCutAt) <= startingEvery

	since := map[string]time.Time{}
	for _, c := range m.conditions().Where(health.Condition.NeedsAction) {
		since[c.Key()] = cmp.Or(j.failingSince[m][c.Key()], time.Now())
		c.Age = time.Since(since[c.Key()])

		isTrue := c.Code == healthcode.KubernetesUnreachable && requestFailed || len(c.Applications) > 0 && wereApart
		if !isTrue || healthcode.IsDue(c) {
			j.w.t.Fatalf("at %v, %s asks for action: %s %q", time.Since(j.w.began), m.name, c.Code, c.Lines())
		}
	}
	j.failingSince[m] = since
}
