package restarts

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"kineshim/workloads/rules"
)

const (
	// never is a time to start that no test outlasts.
	never = 1000 * time.Hour
	// statusLag is how long after a boot Kubernetes still shows the pods as they were before it.
	statusLag = 90 * time.Second
)

// application has the true state of a workload.
type application struct {
	kind, name string
	pods       []*pod
	// startsIn applies from its pods' next start.
	startsIn time.Duration
	// crashes means that a pod that isn't working is still shown as ready for 10 s of each minute.
	crashes bool
}

type pod struct {
	name string
	// home is where it has begun, and moves back to.
	on, home *machine
	readyAt  time.Time
	starts   int
	// Until outdatedUntil, Kubernetes shows outdated instead of its status.
	outdated      core.PodStatus
	outdatedUntil time.Time
}

func (p *pod) isReady() bool { return !p.on.isOff && !time.Now().Before(p.readyAt) }

func (a *application) moves() bool  { return a.kind == "Deployment" }
func (a *application) counts() bool { return a.kind != "Job" && a.kind != "Pod" }

// deploy enables moving pods, and starts one application of each kind. The last pod is on node2.
func (w *world) deploy() {
	both, node2 := w.servers[:], w.servers[1:]
	add := func(kind, name string, startsIn time.Duration, on []*machine) {
		a := &application{kind: kind, name: name, startsIn: startsIn}
		for i, m := range on {
			a.pods = append(a.pods, &pod{name: fmt.Sprint(name, "-", i), on: m, home: m})
		}
		w.applications = append(w.applications, a)
	}

	add("DaemonSet", "camera", 0, both)
	add("StatefulSet", "dns", 0, both)
	add("Cluster", "db", 0, both) // an operator's
	add("Deployment", "web", 0, both)
	add("Deployment", "till", 0, node2)
	add("Job", "report", never, node2)
	add("Pod", "shell", never, node2)
}

func (w *world) application(name string) *application {
	return w.applications[slices.IndexFunc(w.applications, func(a *application) bool { return a.name == name })]
}

// scaleDown removes the last pod. That deletes a DaemonSet, which can't be scaled.
func (a *application) scaleDown() {
	if a.kind == "DaemonSet" {
		a.pods = nil
	}
	a.pods = a.pods[:max(0, len(a.pods)-1)]
}

// disturbApplication makes an application slow or broken from its next start, or removes pods.
func (w *world) disturbApplication(random *rand.Rand) {
	a := w.applications[random.IntN(len(w.applications))]
	switch random.IntN(8) {
	case 0, 1, 2:
		a.startsIn = time.Duration(random.IntN(6)) * time.Minute
	case 3, 4:
		a.startsIn = never
	case 5:
		a.scaleDown()
	case 6:
		a.pods = nil
	case 7:
		w.movesBackIn = time.Duration(random.IntN(20)) * time.Minute
	}
}

// eachPod calls f for the pods on the machine.
func (m *machine) eachPod(f func(*application, *pod)) {
	for _, a := range m.applications {
		for _, p := range a.pods {
			if p.on == m {
				f(a, p)
			}
		}
	}
}

// shutDown drains the machine.
func (m *machine) shutDown() {
	m.eachPod(func(a *application, p *pod) {
		p.outdated = a.statusOf(p)
		if a.moves() {
			p.on, p.outdatedUntil = m.other(), time.Time{}
			a.start(p)
		}
	})
	m.isOff = true
}

func (m *machine) startPods() {
	m.isOff, m.bootedAt = false, time.Now()
	m.eachPod(func(a *application, p *pod) {
		p.outdatedUntil = time.Now().Add(statusLag)
		a.start(p)
	})
}

func (a *application) start(p *pod) { p.starts, p.readyAt = p.starts+1, time.Now().Add(a.startsIn) }

// takeReplicasBack moves a replica only while all are ready, as the daemon does.
func (m *machine) takeReplicasBack() {
	if m.isOff || time.Since(m.bootedAt) < m.movesBackIn {
		return
	}
	m.other().eachPod(func(a *application, p *pod) {
		if p.home == m && len(a.pods) > 1 && countReady(a.pods) == len(a.pods) {
			p.on, p.starts = m, p.starts+1
		}
	})
}

func countReady(pods []*pod) (ready int) {
	for _, p := range pods {
		if p.isReady() {
			ready++
		}
	}
	return ready
}

// readyPods returns what must return from a reboot: the machine's ready pods and, since those are
// interchangeable, the other ready replicas of what moves.
func (m *machine) readyPods() map[*pod]bool {
	ready := map[*pod]bool{}
	m.eachPod(func(a *application, p *pod) {
		if !a.counts() || !p.isReady() {
			return
		}
		for _, sibling := range a.pods {
			ready[sibling] = sibling.isReady() && (sibling.on == m || a.moves())
		}
	})
	return ready
}

// lacking returns an application that hasn't truly returned from the machine's reboot; "" if none.
func (m *machine) lacking() string {
	for _, a := range m.applications {
		owed := slices.DeleteFunc(slices.Clone(a.pods), func(p *pod) bool { return !m.owed[p] })
		candidates := owed
		if a.moves() {
			candidates = a.pods
		}
		if countReady(candidates) < len(owed) {
			return a.name
		}
	}
	return ""
}

func (m *machine) Pods(context.Context) (*rules.Cluster, error) {
	if err := m.call(); err != nil || m.applications == nil {
		return nil, err
	}
	if m.apiError != nil {
		return nil, m.apiError
	}

	c := new(rules.Cluster)
	for _, server := range m.servers {
		node := core.Node{Name: server.name, Annotations: map[string]string{
			rules.ServerAnnotation: server.name, rules.ReturnedAnnotation: server.bootedAt.Format(time.RFC3339),
		}}
		node.Status.Conditions = []core.NodeCondition{{Type: core.NodeReady, Status: core.ConditionTrue}}
		c.Nodes = append(c.Nodes, node)
	}
	for _, a := range m.applications {
		a.addTo(c)
	}
	return c, nil
}

func (a *application) addTo(c *rules.Cluster) {
	meta, replicas := metav1.ObjectMeta{Namespace: "shop", Name: a.name}, new(int32(len(a.pods)))
	template := core.Pod{
		Namespace:       "shop",
		Labels:          map[string]string{apps.DefaultDeploymentUniqueLabelKey: "hash"},
		OwnerReferences: []metav1.OwnerReference{{Kind: a.kind, Name: a.name, Controller: new(true)}}}

	switch {
	case len(a.pods) == 0:
	case a.kind == "Pod":
		template.OwnerReferences = nil
	case a.kind == "StatefulSet":
		template.Annotations = map[string]string{rules.KindAnnotation: string(rules.Pinned)}
		c.StatefulSets = append(c.StatefulSets,
			apps.StatefulSet{ObjectMeta: meta, Spec: apps.StatefulSetSpec{Replicas: replicas}})
	case a.kind == "Deployment":
		template.OwnerReferences[0].Kind, template.OwnerReferences[0].Name = "ReplicaSet", a.name+"-hash"
		template.Spec.TopologySpreadConstraints = []core.TopologySpreadConstraint{
			{TopologyKey: core.LabelHostname, LabelSelector: new(metav1.LabelSelector)}}
		c.Deployments = append(c.Deployments,
			apps.Deployment{ObjectMeta: meta, Spec: apps.DeploymentSpec{Replicas: replicas}})
	}

	for _, p := range a.pods {
		template.Name, template.Spec.NodeName, template.Status = p.name, p.on.name, a.statusOf(p)
		c.Pods = append(c.Pods, template)
	}
}

func (a *application) statusOf(p *pod) core.PodStatus {
	if time.Now().Before(p.outdatedUntil) {
		return p.outdated
	}

	status := core.PodStatus{ContainerStatuses: []core.ContainerStatus{{ContainerID: fmt.Sprint(p.name, "/", p.starts)}}}
	if p.isReady() || (a.crashes && time.Now().Second() < 10) {
		status.Conditions = []core.PodCondition{{Type: core.PodReady, Status: core.ConditionTrue}}
	}
	return status
}
