// Package rules decides what happens to a server's pods. It does no I/O and has no clock: each
// function takes a snapshot of Kubernetes' objects, and returns what to do.
package rules

import (
	"slices"
	"time"

	apps "k8s.io/api/apps/v1"
	coordination "k8s.io/api/coordination/v1"
	core "k8s.io/api/core/v1"
	discovery "k8s.io/api/discovery/v1"
)

// The annotations that kineshim keeps on the servers' Nodes. They hold the state that must
// survive a reboot or a failover.
const (
	// ServerAnnotation has the name of the data node on that machine, and HostnameAnnotation the
	// machine's host name, under which its programs hold leader leases.
	ServerAnnotation   = "kineshim/server"
	HostnameAnnotation = "kineshim/hostname"
	// LostAnnotation has the time at which the machine was declared lost. FencedAnnotation is set
	// before its power is cut, so that this happens only once. Both are removed when it is back.
	LostAnnotation   = "kineshim/lost"
	FencedAnnotation = "kineshim/fenced"
	// CordonedAnnotation says why kineshim has cordoned the Node: ForMaintenance or ForShutdown.
	CordonedAnnotation = "kineshim/cordoned"
	// ForeignCordonAnnotation is set from when someone else's cordon is seen until the Node accepts pods.
	ForeignCordonAnnotation = "kineshim/foreign-cordon"
	// ReturnedAnnotation has the time since which the Node accepts pods again, until they are spread.
	ReturnedAnnotation = "kineshim/returned"
	// ShutdownAnnotation has the time at which the machine began a clean shutdown, until it is back.
	ShutdownAnnotation = "kineshim/shutdown"
	// LiftedAnnotation has the time at which kineshim ended the Node's maintenance, because the other
	// machine was lost. It is removed when that is back.
	LiftedAnnotation = "kineshim/maintenance-lifted"
	// VacatedAnnotation has the time at which pods were evicted because k3s had failed, until it works again.
	VacatedAnnotation = "kineshim/vacated"
	// TookOverAnnotation has the time at which the server last asked to become the primary.
	TookOverAnnotation = "kineshim/took-over"
	// TookBackAnnotation counts its requests since then that a restart has exempted from the rate limit.
	TookBackAnnotation = "kineshim/took-back"
	// SwitchedOffAnnotation is set from when a cut has succeeded until the machine is heard again.
	SwitchedOffAnnotation = "kineshim/switched-off"
	// BrokenAnnotation lists the applications that were broken when the server was last in service.
	BrokenAnnotation = "kineshim/already-broken"
)

// The values of CordonedAnnotation.
const (
	ForMaintenance = "maintenance"
	ForShutdown    = "shutdown"
)

// Cluster is a snapshot. It must not change after a function of this package has seen it.
type Cluster struct {
	Nodes        []core.Node
	Pods         []core.Pod
	Claims       []core.PersistentVolumeClaim
	Volumes      []core.PersistentVolume
	Deployments  []apps.Deployment
	StatefulSets []apps.StatefulSet
	// Leases are those in kube-system. Only Rescue needs them, and only Rescue and Withdraw the slices.
	Leases []coordination.Lease
	Slices []discovery.EndpointSlice
	// Replicas are Longhorn's, if ReplicasKnown.
	Replicas      []Replica
	ReplicasKnown bool
	// Only DefaultOptIn needs these. Without them, it misses defaults, so it must not permit a recovery.
	Namespaces  []core.Namespace
	Controllers []Controller

	index *index
}

// index avoids a search through all objects for each pod. Keys are namespace/name.
type index struct {
	volumes      map[string]*core.PersistentVolume // by claim; nil if it is unbound
	shared       map[string]bool                   // by claim: several nodes may use it at once
	claims       map[string]core.PersistentVolumeClaim
	deployments  map[string]*apps.Deployment
	statefulSets map[string]*apps.StatefulSet
	siblings     map[Workload][]*core.Pod
	replicas     map[string][]*Replica // by Longhorn's volume; built on first use
	users        *users                // built on first use
}

func (c *Cluster) indexed() *index {
	if c.index != nil {
		return c.index
	}
	x := &index{
		volumes: map[string]*core.PersistentVolume{}, deployments: map[string]*apps.Deployment{},
		statefulSets: map[string]*apps.StatefulSet{}, siblings: map[Workload][]*core.Pod{},
		shared: map[string]bool{}, claims: map[string]core.PersistentVolumeClaim{},
	}
	c.index = x
	byName := map[string]*core.PersistentVolume{}
	for i, v := range c.Volumes {
		byName[v.Name] = &c.Volumes[i]
	}
	for _, claim := range c.Claims {
		key, modes := claim.Namespace+"/"+claim.Name, claim.Spec.AccessModes
		x.volumes[key] = byName[claim.Spec.VolumeName]
		x.claims[key] = claim
		x.shared[key] = slices.Contains(modes, core.ReadWriteMany) || len(modes) == 1 && modes[0] == core.ReadOnlyMany
	}
	for i, d := range c.Deployments {
		x.deployments[d.Namespace+"/"+d.Name] = &c.Deployments[i]
	}
	for i, s := range c.StatefulSets {
		x.statefulSets[s.Namespace+"/"+s.Name] = &c.StatefulSets[i]
	}
	for i := range c.Pods {
		if p := &c.Pods[i]; !finished(p) {
			w := c.workloadOf(p)
			x.siblings[w] = append(x.siblings[w], p)
		}
	}
	return x
}

// Server returns the Node of a data node; nil if it has not registered one.
func (c *Cluster) Server(name string) *core.Node {
	for i, n := range c.Nodes {
		if n.Annotations[ServerAnnotation] == name {
			return &c.Nodes[i]
		}
	}
	return nil
}

// OwnNode returns the Node that has one of this machine's addresses; nil if there is none.
func (c *Cluster) OwnNode(addresses []string, hostname string) *core.Node {
	for i, n := range c.Nodes {
		if slices.ContainsFunc(n.Status.Addresses, func(a core.NodeAddress) bool {
			return a.Type == core.NodeInternalIP && slices.Contains(addresses, a.Address)
		}) && (Ready(&n) || n.Name == hostname) { // a stale Node may still have the address
			return &c.Nodes[i]
		}
	}
	return nil
}

// podsOn returns the pods on a Node that haven't finished.
func (c *Cluster) podsOn(node string) (pods []*core.Pod) {
	for i := range c.Pods {
		if p := &c.Pods[i]; p.Spec.NodeName == node && !finished(p) {
			pods = append(pods, p)
		}
	}
	return pods
}

// serving counts a workload's pods that get requests, on the Node and elsewhere.
func (c *Cluster) serving(w Workload, node string) (here, elsewhere int) {
	for _, p := range c.indexed().siblings[w] {
		switch {
		case !PodReady(p) || p.DeletionTimestamp != nil:
		case p.Spec.NodeName == node:
			here++
		default:
			elsewhere++
		}
	}
	return here, elsewhere
}

// Ready reports whether the Node's kubelet is known to be healthy.
func Ready(n *core.Node) bool { return readiness(n).Status == core.ConditionTrue }

// NeverReady reports whether the Node's readiness is still the one that its kubelet has registered it with.
func NeverReady(n *core.Node) bool {
	c := readiness(n)
	return c.Status == core.ConditionFalse && !c.LastTransitionTime.After(n.CreationTimestamp.Time)
}

// readiness returns the Node's Ready condition, or an empty one.
func readiness(n *core.Node) core.NodeCondition {
	for _, c := range n.Status.Conditions {
		if c.Type == core.NodeReady {
			return c
		}
	}
	return core.NodeCondition{}
}

func hasAddress(n *core.Node, address string) bool {
	return slices.ContainsFunc(n.Status.Addresses, func(a core.NodeAddress) bool { return a.Address == address })
}

// AcceptsPods reports whether the Node exists, is ready and isn't cordoned.
func AcceptsPods(n *core.Node) bool { return n != nil && Ready(n) && !n.Spec.Unschedulable }

// PodReady reports whether the pod is in its Services.
func PodReady(p *core.Pod) bool {
	return slices.ContainsFunc(p.Status.Conditions, func(c core.PodCondition) bool {
		return c.Type == core.PodReady && c.Status == core.ConditionTrue
	})
}

func finished(p *core.Pod) bool {
	return p.Status.Phase == core.PodSucceeded || p.Status.Phase == core.PodFailed
}

// annotatedTime returns the time in an annotation; false if there is none.
func annotatedTime(n *core.Node, annotation string) (time.Time, bool) {
	t, err := time.Parse(time.RFC3339, n.Annotations[annotation])
	return t, err == nil
}
