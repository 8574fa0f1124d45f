package rules

import (
	"slices"
	"strings"
	"time"

	core "k8s.io/api/core/v1"
)

const (
	// brokenAfter is how long a pod may be unready for an ordinary restart.
	brokenAfter = time.Minute
	// maxBroken keeps BrokenAnnotation far below the 256 KiB that a Node's annotations may have. Further
	// applications count as ready.
	maxBroken = 100
)

// startFailures are the reasons with which the kubelet reports that it can't run a container.
var startFailures = []string{
	"CrashLoopBackOff", "ErrImagePull", "ImagePullBackOff", "ErrImageNeverPull", "InvalidImageName",
	"CreateContainerConfigError",
}

// BrokenUpdate changes the BrokenAnnotation of a Node. "" means that there is none.
type BrokenUpdate struct{ Node, From, To string }

// WithoutBroken removes the applications that were broken before each of the servers that are now
// out of service, or have just returned, went down. What was in the earlier outage stays.
func (c *Cluster) WithoutBroken(o, earlier Outage, silent string, now time.Time) Outage {
	_, returned, _ := c.troubledNodes(silent, now)
	var lists [][]string
	for _, n := range c.serverNodes() {
		if !inService(n, silent) || returned[n.Name] {
			lists = append(lists, c.stillBroken(n, silent))
		}
	}

	wereDown := earlier.lasting()
	wasBroken := func(w Workload) bool {
		omits := func(list []string) bool { return !slices.Contains(list, w.String()) }
		return len(lists) > 0 && !slices.ContainsFunc(lists, omits) && !slices.Contains(wereDown, w)
	}
	for _, all := range []*[]Workload{&o.Waiting, &o.Pinned, &o.Pending, &o.Starting} {
		*all = slices.DeleteFunc(slices.Clone(*all), wasBroken)
	}
	return o
}

// BrokenUpdates needs the pods. A Node's list grows only while its server is in service, and never by
// the explained applications, which are down because of a server or of planned work.
func (c *Cluster) BrokenUpdates(explained []Workload, silent string, now time.Time) (all []BrokenUpdate) {
	var broken []string
	for w, pods := range c.indexed().siblings {
		mayWork := slices.ContainsFunc(pods, func(p *core.Pod) bool { return !isBroken(p, now) })
		if c.shouldRun(w) && !mayWork && !slices.Contains(explained, w) {
			broken = append(broken, w.String())
		}
	}

	for _, n := range c.serverNodes() {
		list := c.stillBroken(n, silent)
		if inService(n, silent) {
			list = union(list, broken...)
		}
		slices.Sort(list)

		from, to := n.Annotations[BrokenAnnotation], strings.Join(list[:min(len(list), maxBroken)], ",")
		if from != to {
			all = append(all, BrokenUpdate{Node: n.Name, From: from, To: to})
		}
	}
	return all
}

// stillBroken returns the Node's list, without the applications that have been deleted or ready since.
func (c *Cluster) stillBroken(n *core.Node, silent string) (list []string) {
	recorded := strings.Split(n.Annotations[BrokenAnnotation], ",")

	// An application may become ready just before its server fails, with no time to update the list. Its
	// pod is then marked as not ready, but ContainersReady keeps the kubelet's last report. A pod that
	// becomes ready elsewhere afterwards says nothing about that server.
	hasWorked := func(p *core.Pod) bool {
		if inService(n, silent) {
			return PodReady(p)
		}
		containersReady := podCondition(p, core.ContainersReady).Status == core.ConditionTrue
		return p.Spec.NodeName == n.Name && (PodReady(p) || containersReady)
	}

	for _, w := range c.wanted() {
		if slices.Contains(recorded, w.String()) && !slices.ContainsFunc(c.indexed().siblings[w], hasWorked) {
			list = append(list, w.String())
		}
	}
	return list
}

// isBroken reports whether the pod isn't ready, and isn't just starting or stopping either.
func isBroken(p *core.Pod, now time.Time) bool {
	if PodReady(p) {
		return false
	}

	fails := func(s core.ContainerStatus) bool {
		return s.State.Waiting != nil && slices.Contains(startFailures, s.State.Waiting.Reason)
	}
	if slices.ContainsFunc(slices.Concat(p.Status.InitContainerStatuses, p.Status.ContainerStatuses), fails) {
		return true
	}

	changed := podCondition(p, core.PodReady).LastTransitionTime
	return now.Sub(p.CreationTimestamp.Time) >= brokenAfter && now.Sub(changed.Time) >= brokenAfter
}

// inService is false from the first sign that a server fails, or is being taken down.
func inService(n *core.Node, silent string) bool {
	marked := n.Annotations[ShutdownAnnotation] != "" || n.Annotations[LostAnnotation] != ""
	return AcceptsPods(n) && !marked && n.Annotations[ServerAnnotation] != silent
}

func (c *Cluster) serverNodes() (all []*core.Node) {
	for i, n := range c.Nodes {
		if n.Annotations[ServerAnnotation] != "" {
			all = append(all, &c.Nodes[i])
		}
	}
	return all
}

// podCondition returns an empty condition if the pod has none of that type.
func podCondition(p *core.Pod, t core.PodConditionType) core.PodCondition {
	for _, c := range p.Status.Conditions {
		if c.Type == t {
			return c
		}
	}
	return core.PodCondition{}
}
