package workloads

import (
	"cmp"
	"slices"
	"time"

	core "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"kineshim/workloads/rules"
)

const (
	// nodeGracePeriod is how long Kubernetes waits for a kubelet.
	nodeGracePeriod = 50 * time.Second
	// statusEvery is how often a kubelet corrects the status of its pods.
	statusEvery = 10 * time.Second
	// cacheLag is how long its watch may need to catch up after an outage. It only corrects what it has seen.
	cacheLag = 3 * time.Second
)

// runKubernetes plays the controllers and the kubelets. They never evict, so only a manager moves pods.
func (w *world) runKubernetes() {
	for _, m := range w.machines() {
		if !m.hasAPI() {
			m.withoutAPIAt = time.Now()
		}
	}
	if !w.node1.hasAPI() && !w.node2.hasAPI() {
		return
	}

	for _, m := range w.machines() {
		m.registerAPIServer()
		if m.hasAPI() && !m.kubeletDown {
			m.runKubelet()
		}
		m.runNodeController()
	}
	for _, a := range w.apps {
		w.replacePods(a)
	}
	for _, p := range w.pods {
		if p.Spec.NodeName == "" {
			w.schedule(p)
		}
	}
	if w.electLeader() && !w.endpointsStuck {
		w.updateEndpoints()
	}
	w.recordEndpoints()
}

func (m *machine) runKubelet() {
	m.heartbeat = time.Now()
	m.node.Status.NodeInfo.BootID = m.bootedAt.Format("15-04-05")
	m.setReadiness(core.ConditionTrue)
	statusDue := time.Since(m.w.began)%statusEvery == m.statusPhase && time.Since(m.withoutAPIAt) > cacheLag
	containers := map[types.UID]*app{}
	for _, p := range slices.Clone(m.w.pods) {
		if p.Spec.NodeName != m.name {
			continue
		}
		if p.DeletionTimestamp != nil {
			m.w.removePod(p)
			continue
		}
		starts := m.containers[p.UID] == nil
		if starts {
			m.w.logf("%s starts pod %s", m.name, p.UID)
			p.startedAt = time.Now()
		}
		m.w.reportStatus(p, starts || statusDue)
		containers[p.UID] = p.app
	}
	m.containers = containers
}

// reportStatus reports a change of the pod's true state at once. Only if due does it undo what others have set.
func (w *world) reportStatus(p *pod, due bool) {
	defect := w.defects[p.app]
	crashes := w.podsCrash && !rules.PodReady(&p.Pod)
	works := !crashes && !defect.broken && time.Since(p.startedAt) >= defect.startsIn
	if works == p.works && !due {
		return
	}

	p.works = works
	w.setCondition(p, core.ContainersReady, works)
	w.setCondition(p, core.PodReady, works)

	p.Status.ContainerStatuses = nil
	if defect.reason != "" {
		p.Status.ContainerStatuses = []core.ContainerStatus{
			{State: core.ContainerState{Waiting: &core.ContainerStateWaiting{Reason: defect.reason}}},
		}
	}
}

func (w *world) setCondition(p *pod, t core.PodConditionType, holds bool) {
	c := core.PodCondition{Type: t, Status: core.ConditionFalse, LastTransitionTime: metav1.Now()}
	if holds {
		c.Status = core.ConditionTrue
	}

	unchanged := func(have core.PodCondition) bool { return have.Type == t && have.Status == c.Status }
	if !slices.ContainsFunc(p.Status.Conditions, unchanged) {
		p.Status.Conditions = mergeConditions(p.Status.Conditions, []core.PodCondition{c})
		w.touch(p)
	}
}

// mergeConditions replaces conditions by their type.
func mergeConditions(old, changes []core.PodCondition) []core.PodCondition {
	replaced := func(c core.PodCondition) bool {
		return slices.ContainsFunc(changes, func(change core.PodCondition) bool { return change.Type == c.Type })
	}
	return append(slices.DeleteFunc(slices.Clone(old), replaced), changes...)
}

func (m *machine) setReadiness(status core.ConditionStatus) {
	s := &m.node.Status
	if len(s.Conditions) > 0 && s.Conditions[0].Status == status {
		return
	}
	m.w.logf("Node %s has Ready=%s", m.name, status)
	s.Conditions = []core.NodeCondition{{Type: core.NodeReady, Status: status, LastTransitionTime: metav1.Now()}}
	m.w.touch(m.node)
}

func (m *machine) runNodeController() {
	if time.Since(m.heartbeat) >= nodeGracePeriod {
		m.setReadiness(core.ConditionUnknown)
		for _, p := range m.w.pods {
			if p.Spec.NodeName == m.name && rules.PodReady(&p.Pod) {
				m.w.setCondition(p, core.PodReady, false)
			}
		}
	}
	spec := &m.node.Spec
	i := slices.IndexFunc(spec.Taints, func(t core.Taint) bool { return t.Key == core.TaintNodeUnreachable })
	switch ready := rules.Ready(m.node); {
	case ready && i >= 0:
		spec.Taints = slices.Delete(spec.Taints, i, i+1)
		m.w.touch(m.node)
	case !ready && i < 0:
		spec.Taints = append(spec.Taints, core.Taint{Key: core.TaintNodeUnreachable, Effect: core.TaintEffectNoSchedule})
		m.w.touch(m.node)
	}
}

// replacePods creates the missing pods. Only a StatefulSet waits for one that is terminating.
func (w *world) replacePods(a *app) {
	have := w.countPods(func(p *pod) bool {
		return p.app == a && (p.DeletionTimestamp == nil || a.controller == "StatefulSet")
	})
	for i := range a.replicas - have {
		w.createPod(a)
		if a.controller == "DaemonSet" { // nothing deletes only one of its pods
			w.pods[len(w.pods)-1].Spec.NodeName = w.machines()[i].name
		}
	}
}

// schedule prefers the Node with fewer pods of the app, and then node2.
func (w *world) schedule(p *pod) {
	fewest := len(w.pods)
	for _, m := range w.machines() {
		only := cmp.Or(p.Spec.NodeSelector[core.LabelHostname], p.app.landsOn)
		if m.node.Spec.Unschedulable || len(m.node.Spec.Taints) > 0 || only != "" && only != m.name {
			continue
		}
		if len(p.Spec.Volumes) > 0 && w.volumesOn != m.name {
			continue
		}
		siblings := w.countPods(func(q *pod) bool { return q.app == p.app && q.Spec.NodeName == m.name })
		if siblings <= fewest {
			fewest = siblings
			p.Spec.NodeName = m.name
		}
	}
}
