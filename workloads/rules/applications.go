package rules

import (
	"cmp"
	"maps"
	"slices"

	core "k8s.io/api/core/v1"
)

// Application is a workload that should be running. Machines have their server's name, or else their Node's.
type Application struct {
	Workload
	// Ready counts the ready pods on working machines.
	Ready, Wanted int
	// On has the machines of those pods or, if there are none, of the others.
	On []string
	// Exclusive means that one of its pods is.
	Exclusive bool
	// NoPods means that it has none, not even a pending one.
	NoPods bool
	// OptedIn means that one of its claims has asked for automatic recovery.
	OptedIn bool
	// MissingSpread is the constraint that would keep its replicas from all being on one server, as they are.
	MissingSpread *core.TopologySpreadConstraint
	Volumes       []Volume
}

// Volume is a claim, or storage that a pod names itself.
type Volume struct {
	Name, ClaimUID string
	// On has the machines with its data, or names the storage.
	On []string
}

// Ref returns namespace/name.
func (w Workload) Ref() string { return w.Namespace + "/" + w.Name }

// Machine returns the name by which an operator knows the Node.
func Machine(n *core.Node) string { return cmp.Or(n.Annotations[ServerAnnotation], n.Name) }

// Applications returns them by name. silent is as for Outage.
func (c *Cluster) Applications(silent string) (all []Application) {
	for _, w := range c.wanted() {
		all = append(all, c.application(w, silent))
	}
	return all
}

// wanted returns the workloads that should be running, by name.
func (c *Cluster) wanted() []Workload {
	workloads := slices.Collect(maps.Keys(c.indexed().siblings))
	for _, d := range c.Deployments {
		workloads = append(workloads, Workload{"Deployment", d.Namespace, d.Name})
	}
	for _, s := range c.StatefulSets {
		workloads = append(workloads, Workload{"StatefulSet", s.Namespace, s.Name})
	}
	slices.SortFunc(workloads, func(a, b Workload) int {
		return cmp.Or(cmp.Compare(a.Ref(), b.Ref()), cmp.Compare(a.Kind, b.Kind))
	})
	return slices.DeleteFunc(slices.Compact(workloads), func(w Workload) bool { return !c.shouldRun(w) })
}

func (c *Cluster) shouldRun(w Workload) bool { return w.Kind != "Job" && c.specOf(w).replicas > 0 }

func (c *Cluster) application(w Workload, silent string) Application {
	a := Application{Workload: w, Wanted: c.specOf(w).replicas, NoPods: len(c.indexed().siblings[w]) == 0}
	var placed []string
	for _, p := range c.indexed().siblings[w] {
		on := c.machines(func(n *core.Node) bool { return n.Name == p.Spec.NodeName })
		placed = union(placed, on...)
		working := slices.ContainsFunc(c.Nodes, func(n core.Node) bool {
			return n.Name == p.Spec.NodeName && Ready(&n) && Machine(&n) != silent
		})
		if working && PodReady(p) && p.DeletionTimestamp == nil {
			a.Ready++
			a.On = union(a.On, on...)
		}
		kind, _ := c.Classify(p)
		a.Exclusive = a.Exclusive || kind == Exclusive
		for _, v := range p.Spec.Volumes {
			a.addVolume(c.locate(p, v, on))
		}
	}
	if a.Ready == 0 {
		a.On = placed
	}
	slices.Sort(a.On)

	a.OptedIn = c.hasOptedIn(w)
	a.MissingSpread = c.missingSpread(a, silent)
	return a
}

func (a *Application) addVolume(v Volume) {
	if i := slices.IndexFunc(a.Volumes, func(have Volume) bool { return have.Name == v.Name }); i >= 0 {
		a.Volumes[i].On = union(a.Volumes[i].On, v.On...)
		slices.Sort(a.Volumes[i].On)
	} else if v.Name != "" {
		a.Volumes = append(a.Volumes, v)
	}
}

func (c *Cluster) machines(matches func(*core.Node) bool) (names []string) {
	for i := range c.Nodes {
		if matches(&c.Nodes[i]) {
			names = append(names, Machine(&c.Nodes[i]))
		}
	}
	return names
}

// locate returns the zero value for a volume that doesn't outlive the pod, which is on podOn.
func (c *Cluster) locate(p *core.Pod, v core.Volume, podOn []string) Volume {
	if c.dataIn(p, v).Availability == NoData {
		return Volume{}
	}
	claim, bound := c.volumeOf(p, v)
	found := Volume{Name: cmp.Or(claim, v.Name), ClaimUID: string(c.indexed().claims[p.Namespace+"/"+claim].UID)}
	switch server := nfsServer(v, bound); {
	case v.HostPath != nil:
		return Volume{Name: v.HostPath.Path, On: podOn}
	case server != "":
		found.On = []string{"NFS server " + server}
	case bound == nil:
	case isLonghorn(bound) && c.ReplicasKnown:
		good := c.copiesOf(bound).Good
		found.On = c.machines(func(n *core.Node) bool { return slices.Contains(good, n.Name) })
	case bound.Spec.CSI != nil:
		found.On = []string{bound.Spec.CSI.Driver}
	case hasAffinity(bound):
		found.On = c.machines(func(n *core.Node) bool { return admits(bound, n) })
	case bound.Spec.HostPath != nil:
		found.On = podOn
	}
	return found
}
