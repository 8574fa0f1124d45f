package rules

import (
	"cmp"
	"fmt"
	"slices"

	core "k8s.io/api/core/v1"
)

// Roster is what was ready on a server before its reboot. It is a stored format.
type Roster struct {
	Entries []RosterEntry `json:"entries,omitempty"`
	// Containers has the IDs of the server's containers. After a quick reboot, a pod is still shown as
	// ready with these until the kubelet updates it.
	Containers []string `json:"containers,omitempty"`
}

// RosterEntry is a workload that had a ready pod on the server.
type RosterEntry struct {
	Kind      string `json:"kind"`
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
	// Here counts its ready pods on the server, and Ready those on all nodes, out of Wanted.
	Here   int `json:"here"`
	Ready  int `json:"ready"`
	Wanted int `json:"wanted"`
}

// Workload returns the workload that the entry describes.
func (e RosterEntry) Workload() Workload {
	return Workload{Kind: e.Kind, Namespace: e.Namespace, Name: e.Name}
}

// Absences is what a server that has returned still lacks of its Roster.
type Absences struct {
	// Missing names a pod of each workload that isn't ready again.
	Missing []string
	// Away are ready, but have a replica that is yet to move back.
	Away []string
}

// Roster returns the workloads that have a ready pod on the Node, and would start it again.
func (c *Cluster) Roster(n *core.Node) (r Roster) {
	for w := range c.indexed().siblings {
		if w.Kind == "Pod" || !c.shouldRun(w) {
			continue
		}

		count := c.countPods(w, n, nil)
		if count.here > 0 {
			r.Entries = append(r.Entries, RosterEntry{Kind: w.Kind, Namespace: w.Namespace, Name: w.Name,
				Here: count.here, Ready: count.ready, Wanted: count.wanted})
		}
	}
	slices.SortFunc(r.Entries, func(a, b RosterEntry) int {
		return cmp.Compare(a.Workload().String(), b.Workload().String())
	})

	for _, p := range c.podsOn(n.Name) {
		for _, container := range p.Status.ContainerStatuses {
			if container.ContainerID != "" {
				r.Containers = append(r.Containers, container.ContainerID)
			}
		}
	}
	return r
}

// Absences compares the pods with the roster of a Node that has rebooted since.
func (c *Cluster) Absences(r Roster, n *core.Node) (all Absences) {
	for _, before := range r.Entries {
		w := before.Workload()
		now := c.countPods(w, n, r.Containers)
		if now.wanted == 0 || now.here >= before.Here {
			continue
		}

		// A pod that can't leave must be ready here. Otherwise a replica that has become ready on the
		// other server would stand in for it, and then go down with that server.
		stuck := slices.IndexFunc(now.unready, func(p *core.Pod) bool { return c.isTiedTo(p, n) })
		scaledDownBy := max(0, before.Wanted-now.wanted)

		switch {
		case stuck >= 0:
			all.Missing = append(all.Missing, describeMissing(w, now.unready[stuck:]))
		case w.Kind == "DaemonSet":
			all.Missing = append(all.Missing, describeMissing(w, nil))
		case now.ready < before.Ready-scaledDownBy:
			all.Missing = append(all.Missing, describeMissing(w, now.unready))
		case c.willMoveBack(w, n):
			all.Away = append(all.Away, w.String())
		}
	}
	return all
}

// podCount describes a workload's pods. here counts the ready ones on one Node.
type podCount struct {
	here, ready, wanted int
	unready             []*core.Pod
}

// countPods counts no pod as ready that is shown with one of the stopped containers.
func (c *Cluster) countPods(w Workload, n *core.Node, stopped []string) (count podCount) {
	for _, p := range c.indexed().siblings[w] {
		if p.DeletionTimestamp != nil || runsToCompletion(p) {
			continue
		}

		nodeWorks := c.anyNode(func(on *core.Node) bool { return on.Name == p.Spec.NodeName && Ready(on) })
		if !PodReady(p) || !nodeWorks || hasContainer(p, stopped) {
			count.unready = append(count.unready, p)
			continue
		}

		count.ready++
		if p.Spec.NodeName == n.Name {
			count.here++
		}
	}

	if c.hasSpec(w) {
		count.wanted = c.specOf(w).replicas
		return count
	}

	// The other kinds' objects aren't in the snapshot, so they want the pods that they have. That
	// includes one that the shutdown has ended, until its controller removes it.
	count.wanted = count.ready + len(count.unready)
	for i := range c.Pods {
		p := &c.Pods[i]
		wasEnded := finished(p) && hasContainer(p, stopped) && !runsToCompletion(p)
		if wasEnded && c.workloadOf(p) == w {
			count.wanted++
		}
	}
	return count
}

func hasContainer(p *core.Pod, ids []string) bool {
	return slices.ContainsFunc(p.Status.ContainerStatuses, func(s core.ContainerStatus) bool {
		return slices.Contains(ids, s.ContainerID)
	})
}

func (c *Cluster) hasSpec(w Workload) bool {
	switch w.Kind {
	case "Deployment":
		return c.indexed().deployments[w.Ref()] != nil
	case "StatefulSet":
		return c.indexed().statefulSets[w.Ref()] != nil
	}
	return false
}

// runsToCompletion is true for the pods of Jobs, and of other controllers that work like them.
func runsToCompletion(p *core.Pod) bool {
	return p.Spec.RestartPolicy == core.RestartPolicyNever || p.Spec.RestartPolicy == core.RestartPolicyOnFailure
}

// isTiedTo reports whether the pod is pinned to the Node, even if it isn't scheduled yet.
func (c *Cluster) isTiedTo(p *core.Pod, n *core.Node) bool {
	if p.Spec.NodeName != n.Name {
		return c.requires(p, n)
	}
	kind, _ := c.Classify(p)
	return kind == Pinned
}

// willMoveBack reports whether Spread has yet to move one of the workload's pods to the Node.
func (c *Cluster) willMoveBack(w Workload, n *core.Node) bool {
	returned, isSpreading := annotatedTime(n, ReturnedAnnotation)
	return isSpreading && c.surplus(c.indexed().siblings[w], n, returned.Add(settleTime/2)) != nil
}

func describeMissing(w Workload, unready []*core.Pod) string {
	if len(unready) == 0 {
		return "a pod of " + w.String()
	}
	return fmt.Sprintf("pod %s of %s", unready[0].Name, w)
}
