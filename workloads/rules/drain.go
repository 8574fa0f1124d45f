package rules

import (
	"fmt"
	"slices"
	"time"

	core "k8s.io/api/core/v1"
	discovery "k8s.io/api/discovery/v1"
)

// Move is a running pod that is to be replaced by one on another node.
type Move struct {
	Pod *core.Pod
	// Covered means that other replicas serve, so it leaves its Services before it is stopped.
	Covered bool
}

// DrainStep is the next step in emptying a cordoned node.
type DrainStep struct {
	Moves []Move
	// Waiting says what else remains, one line for each workload.
	Waiting []string
	// Staying has a line for each pod that isn't pinned, but stops with the node nevertheless.
	Staying []string
	// Volumes are the kubelet's names for the attached volumes of all pods that move.
	Volumes []core.UniqueVolumeName
}

// Drain returns the pods that can leave the node now. The last serving replica of several stays
// until a replacement is ready. began is when the node was cordoned.
func (c *Cluster) Drain(n *core.Node, began time.Time) (step DrainStep) {
	node := n.Name
	moving, waiting := map[Workload]bool{}, map[Workload]string{}
	for _, p := range c.podsOn(node) {
		kind, _ := c.Classify(p)
		if kind == Pinned {
			continue
		}
		if why := c.staysBecause(p, kind, n, began); why != "" {
			step.Staying = append(step.Staying, fmt.Sprintf("pod %s/%s stays: %s", p.Namespace, p.Name, why))
			continue
		}
		step.Volumes = append(step.Volumes, c.attachedVolumes(p)...)
		w := c.workloadOf(p)
		here, elsewhere := c.serving(w, node)
		switch replicas := c.specOf(w).replicas; {
		case p.DeletionTimestamp != nil:
			waiting[w] = "is stopping"
		case !PodReady(p) || replicas <= 1:
			step.Moves = append(step.Moves, Move{Pod: p})
		case moving[w]: // one at a time
		case elsewhere > 0 || here >= replicas:
			moving[w] = true
			step.Moves = append(step.Moves, Move{Pod: p, Covered: true})
		default:
			waiting[w] = "has no ready pod on another node yet"
		}
	}
	for w, why := range waiting {
		step.Waiting = append(step.Waiting, fmt.Sprint(w, " ", why))
	}
	slices.Sort(step.Waiting)
	return step
}

// Fate is what a drain would do with a pod.
type Fate struct {
	Pod      *core.Pod
	Workload Workload
	Kind     Kind
	// Stays is why the pod isn't moved; "": it is.
	Stays string
	// Covered means that a replica serves on another node.
	Covered bool
}

// AtShutdown returns the fate of each pod that is on the node now.
func (c *Cluster) AtShutdown(n *core.Node) (all []Fate) {
	for _, p := range c.podsOn(n.Name) {
		kind, stays := c.Classify(p)
		if kind != Pinned {
			stays = c.staysBecause(p, kind, n, p.CreationTimestamp.Time)
		}

		w := c.workloadOf(p)
		_, elsewhere := c.serving(w, n.Name)
		all = append(all, Fate{Pod: p, Workload: w, Kind: kind, Stays: stays, Covered: elsewhere > 0})
	}
	return all
}

func (c *Cluster) staysBecause(p *core.Pod, kind Kind, n *core.Node, began time.Time) string {
	// Only a StatefulSet waits until the kubelet confirms that the old pod has stopped. For others,
	// an attached volume has the same effect.
	attached := slices.ContainsFunc(c.attachedVolumes(p), func(v core.UniqueVolumeName) bool { return IsAttached(n, v) })
	cordon := core.Node{Spec: core.NodeSpec{
		Taints: []core.Taint{{Key: core.TaintNodeUnschedulable, Effect: core.TaintEffectNoSchedule}}}}
	switch {
	case p.DeletionTimestamp != nil:
	case kind == Exclusive && c.workloadOf(p).Kind != "StatefulSet" && !attached:
		return "it is exclusive, and its replacement would start before it has stopped"
	case slices.ContainsFunc(p.Spec.Volumes, func(v core.Volume) bool {
		_, volume := c.volumeOf(p, v)
		return volume != nil && isLonghorn(volume) && c.copiesOf(volume).onlyOn(n.Name)
	}):
		return "the only good copy of its volume is here"
	case p.CreationTimestamp.After(began) && tolerates(p, &cordon):
		return "it was scheduled here despite the cordon"
	}
	return ""
}

// attachedVolumes returns the names under which the kubelet reports a pod's CSI volumes as in use.
// Until it has withdrawn one, Kubernetes doesn't detach it for six minutes.
func (c *Cluster) attachedVolumes(p *core.Pod) (names []core.UniqueVolumeName) {
	for _, v := range p.Spec.Volumes {
		if claim, volume := c.volumeOf(p, v); volume != nil && volume.Spec.CSI != nil && !c.isShared(p, claim) {
			names = append(names, uniqueName(volume))
		}
	}
	return names
}

// InService reports whether Kubernetes still lists the pod as serving. Ready would stay true with
// publishNotReadyAddresses.
func InService(p *core.Pod, all []discovery.EndpointSlice) bool {
	return slices.ContainsFunc(all, func(s discovery.EndpointSlice) bool {
		return s.Labels[discovery.LabelManagedBy] == sliceController &&
			slices.ContainsFunc(s.Endpoints, func(e discovery.Endpoint) bool {
				return e.TargetRef != nil && e.TargetRef.UID == p.UID && e.Conditions.Serving != nil && *e.Conditions.Serving
			})
	})
}
