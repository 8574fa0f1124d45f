package rules

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"kineshim/internal/bytesize"

	core "k8s.io/api/core/v1"
	"k8s.io/component-helpers/resource"
)

// maxListedImages is how many images a kubelet reports by default. A full list may be incomplete.
const maxListedImages = 50

// Outcome is what happens to a workload's pods on a node if that node fails.
type Outcome struct {
	Workload Workload
	Kind     Kind
	Reason   string
	// Pods is how many are on the node, and Elsewhere how many keep serving on others.
	Pods, Elsewhere int
	// Obstacles would prevent or delay their start on another node. Blocked means that one prevents it.
	Obstacles []string
	Blocked   bool
	// Data is the worst of their volumes, and Warnings has risks to it.
	Data     Data
	Warnings []string
}

// Forecast returns the outcome for each workload on the node, by namespace and name. Memory is
// judged by requests, as the scheduler does.
func (c *Cluster) Forecast(node string) (all []Outcome) {
	free := c.freeMemory()
	type group struct {
		Workload
		kind Kind
	}
	index := map[group]int{}
	for _, p := range byPriority(c.podsOn(node)) {
		if p.DeletionTimestamp != nil {
			continue
		}
		w := c.workloadOf(p)
		kind, reason := c.Classify(p)
		i, ok := index[group{w, kind}]
		if !ok {
			_, elsewhere := c.serving(w, node)
			i, index[group{w, kind}] = len(all), len(all)
			all = append(all, Outcome{Workload: w, Kind: kind, Reason: reason, Elsewhere: elsewhere})
		}
		o, data := &all[i], c.dataOf(p)
		if o.Pods++; data.Availability > o.Data.Availability {
			o.Data = data
		}
		o.Warnings = union(o.Warnings, c.ignoredKind(p)...)
		if kind == Pinned {
			continue
		}
		if data.Availability == Unavailable {
			o.Obstacles = union(o.Obstacles, data.Why)
		}
		destination, obstacle := c.place(p, free)
		o.Blocked = o.Blocked || obstacle != "" || c.losesVolume(p)
		o.Obstacles = union(union(o.Obstacles, obstacle), pulls(p, destination)...)
		o.Warnings = union(o.Warnings, c.secondWriter(p))
	}
	slices.SortFunc(all, func(a, b Outcome) int {
		return cmp.Or(cmp.Compare(a.Workload.Namespace, b.Workload.Namespace), cmp.Compare(a.Workload.Name, b.Workload.Name))
	})
	return all
}

// union appends the lines that are new and not empty.
func union(lines []string, more ...string) []string {
	for _, line := range more {
		if line != "" && !slices.Contains(lines, line) {
			lines = append(lines, line)
		}
	}
	return lines
}

// pulls returns why the pod would need a registry on the node, which may be nil.
func pulls(p *core.Pod, n *core.Node) (all []string) {
	for _, container := range slices.Concat(p.Spec.InitContainers, p.Spec.Containers) {
		if n != nil && lacksImage(n, container.Image) {
			all = append(all, fmt.Sprintf("%s lacks the image %s", n.Name, container.Image))
		}
		if container.ImagePullPolicy == core.PullAlways {
			all = append(all, "it needs the registry of "+container.Image+" (imagePullPolicy: Always)")
		}
	}
	return all
}

// place reserves the pod's memory on the other node that has the most. obstacle is why it doesn't fit.
func (c *Cluster) place(p *core.Pod, free map[string]int64) (n *core.Node, obstacle string) {
	nodes := slices.DeleteFunc(c.destinations(p), func(n *core.Node) bool {
		return n.Name == p.Spec.NodeName || !AcceptsPods(n) || !tolerates(p, n)
	})
	if len(nodes) == 0 {
		return nil, "no other node accepts it at the moment"
	}
	n = slices.MaxFunc(nodes, func(a, b *core.Node) int { return cmp.Compare(free[a.Name], free[b.Name]) })
	need := memoryOf(p)
	if need > 0 && need > free[n.Name] {
		return n, fmt.Sprintf("it requests %s of memory, and %s would have %s left",
			bytesize.Format(need), n.Name, bytesize.Format(max(0, free[n.Name])))
	}
	free[n.Name] -= need
	return n, ""
}

// freeMemory returns the bytes that no pod has requested, by node.
func (c *Cluster) freeMemory() map[string]int64 {
	free := map[string]int64{}
	for _, n := range c.Nodes {
		free[n.Name] = n.Status.Allocatable.Memory().Value()
	}
	for i := range c.Pods {
		if p := &c.Pods[i]; !finished(p) {
			free[p.Spec.NodeName] -= memoryOf(p)
		}
	}
	return free
}

func memoryOf(p *core.Pod) int64 {
	requests := resource.PodRequests(p, resource.PodResourcesOptions{})
	return requests.Memory().Value()
}

// byPriority sorts the pods in the order in which the scheduler would place them.
func byPriority(pods []*core.Pod) []*core.Pod {
	priority := func(p *core.Pod) int32 { return *cmp.Or(p.Spec.Priority, new(int32)) }
	slices.SortStableFunc(pods, func(p, q *core.Pod) int { return cmp.Compare(priority(q), priority(p)) })
	return pods
}

func tolerates(p *core.Pod, n *core.Node) bool {
	return !slices.ContainsFunc(n.Spec.Taints, func(taint core.Taint) bool {
		return taint.Effect != core.TaintEffectPreferNoSchedule &&
			!slices.ContainsFunc(p.Spec.Tolerations, func(t core.Toleration) bool { return matches(t, taint) })
	})
}

func matches(t core.Toleration, taint core.Taint) bool {
	return (t.Key == "" || t.Key == taint.Key) && (t.Effect == "" || t.Effect == taint.Effect) &&
		(t.Operator == core.TolerationOpExists || t.Value == taint.Value)
}

func lacksImage(n *core.Node, image string) bool {
	name := fullImageName(image)
	return len(n.Status.Images) < maxListedImages &&
		!slices.ContainsFunc(n.Status.Images, func(i core.ContainerImage) bool { return slices.Contains(i.Names, name) })
}

// fullImageName expands a reference as containerd does: nginx is docker.io/library/nginx:latest.
func fullImageName(image string) string {
	name, digest, pinned := strings.Cut(image, "@")
	tag := "latest"
	if i := strings.LastIndexByte(name, ':'); i > strings.LastIndexByte(name, '/') {
		name, tag = name[:i], name[i+1:]
	}
	host, path, ok := strings.Cut(name, "/")
	if !ok || !strings.ContainsAny(host, ".:") && host != "localhost" {
		host, path = "docker.io", name
	}
	if host == "docker.io" && !strings.Contains(path, "/") {
		path = "library/" + path
	}
	if pinned {
		return host + "/" + path + "@" + digest
	}
	return host + "/" + path + ":" + tag
}
