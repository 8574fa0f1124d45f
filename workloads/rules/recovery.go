package rules

import (
	"cmp"
	"fmt"
	"slices"

	core "k8s.io/api/core/v1"
	"k8s.io/component-helpers/resource"
)

// Recovery is what the pods of some local claims mean for restoring those without an operator.
type Recovery struct {
	// Workloads use the claims, as namespace/name.
	Workloads []string
	// Obstacle is why a pod must stay, or wouldn't start; "": there is none.
	Obstacle string
	// NeedsProof is why a pod may only be deleted if its machine is known to be off; "": none needs that.
	NeedsProof string
	// Exclusive means that a pod is of that kind, so a power switch is used for it, even without a recovery.
	Exclusive bool
	// NeedsIdleImage means that the kubelet may delete one of the pods' images when the disk fills.
	NeedsIdleImage bool
	Requests       Resources
}

// Resources are what the scheduler counts.
type Resources struct{ MemoryBytes, MilliCPU int64 }

// Reserve subtracts requests from free resources, or returns why they don't fit.
func (free *Resources) Reserve(requests Resources) (obstacle string) {
	switch {
	case requests.MemoryBytes > max(0, free.MemoryBytes):
		return "its pods request more memory than would be left"
	case requests.MilliCPU > max(0, free.MilliCPU):
		return "its pods request more CPU than would be left"
	}

	free.MemoryBytes -= requests.MemoryBytes
	free.MilliCPU -= requests.MilliCPU
	return ""
}

// Recovery judges the pods that use the claims, which are given as namespace/name.
func (c *Cluster) Recovery(claims []string, from, to *core.Node) (r Recovery) {
	var placed, unscheduled []*core.Pod
	for _, p := range c.Pods {
		others := slices.DeleteFunc(slices.Clone(p.Spec.Volumes), func(v core.Volume) bool {
			name, _ := c.volumeOf(&p, v)
			return slices.Contains(claims, p.Namespace+"/"+name)
		})
		if len(others) == len(p.Spec.Volumes) || finished(&p) {
			continue
		}

		if p.Spec.NodeName == "" {
			unscheduled = append(unscheduled, &p)
		} else {
			placed = append(placed, &p)
			kind, _ := c.Classify(&p)
			r.Exclusive = r.Exclusive || kind == Exclusive
		}

		p.Spec.NodeName, p.Spec.Volumes = from.Name, others
		r.Workloads = union(r.Workloads, c.workloadOf(&p).Ref())
		r.Obstacle = cmp.Or(r.Obstacle, c.recoveryObstacle(&p, to))
		r.NeedsProof = cmp.Or(r.NeedsProof, c.needsProof(&p))
		r.NeedsIdleImage = r.NeedsIdleImage || c.needsIdleImage(&p, to)
	}

	// The unscheduled ones usually replace the others.
	old, next := requestsOf(placed), requestsOf(unscheduled)
	r.Requests = Resources{max(old.MemoryBytes, next.MemoryBytes), max(old.MilliCPU, next.MilliCPU)}
	return r
}

// recoveryObstacle takes a pod without the claims that would be restored.
func (c *Cluster) recoveryObstacle(p *core.Pod, to *core.Node) string {
	if kind, why := c.Classify(p); kind == Pinned {
		return fmt.Sprintf("pod %s is pinned (%s)", p.Name, why)
	}
	if c.losesVolume(p) {
		return c.dataOf(p).Why
	}

	for _, container := range slices.Concat(p.Spec.InitContainers, p.Spec.Containers) {
		if lacksImage(to, container.Image) {
			return fmt.Sprintf("%s lacks the image %s: sudo shimctl images pull", to.Name, container.Image)
		}
	}

	for _, rival := range c.podsOn(to.Name) {
		for _, port := range hostPorts(p) {
			if slices.Contains(hostPorts(rival), port) {
				return fmt.Sprintf("pod %s on %s has its host port %s", rival.Name, to.Name, port)
			}
		}
	}
	return ""
}

func hostPorts(p *core.Pod) (all []string) {
	for _, container := range p.Spec.Containers {
		for _, port := range container.Ports {
			if port.HostPort != 0 {
				all = append(all, fmt.Sprint(port.HostPort, "/", port.Protocol))
			}
		}
	}
	return all
}

// needsProof takes such a pod too. Being a StatefulSet's isn't enough: the owner has accepted a second
// copy with its own files.
func (c *Cluster) needsProof(p *core.Pod) string {
	if kind, _ := c.Classify(p); kind == Exclusive && p.Annotations[KindAnnotation] != "" {
		return fmt.Sprintf("pod %s is annotated as %s", p.Name, Exclusive)
	}

	for _, v := range p.Spec.Volumes {
		if !isPrivate(v) && writesTo(p, v) {
			return fmt.Sprintf("pod %s also writes to the volume %s", p.Name, v.Name)
		}
	}
	return ""
}

// isPrivate reports whether a volume is of a type that pods on two machines are known not to share.
func isPrivate(v core.Volume) bool {
	return v.EmptyDir != nil || v.HostPath != nil || v.Ephemeral != nil || v.Image != nil ||
		v.ConfigMap != nil || v.Secret != nil || v.Projected != nil || v.DownwardAPI != nil
}

func writesTo(p *core.Pod, v core.Volume) bool {
	readOnlyClaim := v.PersistentVolumeClaim != nil && v.PersistentVolumeClaim.ReadOnly
	readOnlyShare := v.NFS != nil && v.NFS.ReadOnly
	if readOnlyClaim || readOnlyShare {
		return false
	}

	isDevice := slices.ContainsFunc(slices.Concat(p.Spec.InitContainers, p.Spec.Containers), func(c core.Container) bool {
		return slices.ContainsFunc(c.VolumeDevices, func(d core.VolumeDevice) bool { return d.Name == v.Name })
	})
	return isDevice || mountsWritable(p, v)
}

// FreeAfterLoss returns what is left on a node once the other one's stateless pods have moved.
func (c *Cluster) FreeAfterLoss(lost, survivor *core.Node) Resources {
	pods, memory := slices.Clone(c.podsOn(survivor.Name)), c.freeMemory()
	for _, p := range byPriority(c.podsOn(lost.Name)) {
		if kind, _ := c.Classify(p); kind != Stateless || p.DeletionTimestamp != nil {
			continue
		}
		if n, obstacle := c.place(p, memory); obstacle == "" && n.Name == survivor.Name {
			pods = append(pods, p)
		}
	}
	return Resources{memory[survivor.Name], survivor.Status.Allocatable.Cpu().MilliValue() - requestsOf(pods).MilliCPU}
}

func requestsOf(pods []*core.Pod) (sum Resources) {
	for _, p := range pods {
		requests := resource.PodRequests(p, resource.PodResourcesOptions{})
		sum.MemoryBytes += requests.Memory().Value()
		sum.MilliCPU += requests.Cpu().MilliValue()
	}
	return sum
}
