package rules

import (
	"net/netip"
	"slices"
	"strings"
	"time"

	coordination "k8s.io/api/coordination/v1"
	core "k8s.io/api/core/v1"
)

var (
	// Unreachable keeps replacements off the lost node. Kubernetes removes it when the node is ready.
	// NoExecute would also evict pinned pods.
	Unreachable = core.Taint{Key: core.TaintNodeUnreachable, Effect: core.TaintEffectNoSchedule}
	// OutOfService lets Kubernetes detach volumes without the kubelet. The value marks it as ours.
	OutOfService = core.Taint{Key: core.TaintNodeOutOfService, Value: "kineshim", Effect: core.TaintEffectNoSchedule}
)

// schedulerLag is how long the scheduler may still choose a node that was declared lost. A pod that
// arrives there later ignores the taint, and so would its replacement.
const schedulerLag = 5 * time.Second

// Incident is the loss of a server's machine.
type Incident struct {
	Node *core.Node
	// Off means that there is proof that the machine is off.
	Off bool
	// Hostname is the survivor's.
	Hostname string
}

// Plan is what remains to be done about an incident, in order. Once that is done, it has only addresses.
type Plan struct {
	// Leases are released, so that the survivor's controllers take over at once.
	Leases []*coordination.Lease
	Withdrawal
	// MarkUnknown sets the Node's Ready condition. It follows the endpoints, because a webhook that validates
	// Nodes may be among them. It precedes Taints, which Kubernetes would otherwise remove.
	MarkUnknown bool
	// MarkLost sets LostAnnotation.
	MarkLost bool
	Taints   []core.Taint
	// Delete are deleted with their grace period, and ForceDelete without the kubelet's confirmation.
	Delete, ForceDelete []*core.Pod
	// PodAddresses are those of the Node's pods. Attempts to connect to them are released in each pass.
	PodAddresses []netip.Addr

	// Waiting are the workloads whose pods need proof.
	Waiting []Workload
}

// Returned reports whether a kubelet has reported since its machine was declared lost.
func Returned(n *core.Node) bool { return n.Annotations[LostAnnotation] != "" && Ready(n) }

// Rescue returns the plan for an incident.
func (c *Cluster) Rescue(in Incident) Plan {
	lostAt, lost := annotatedTime(in.Node, LostAnnotation)
	plan := Plan{Leases: c.leasesOf(in), MarkUnknown: readiness(in.Node).Status != core.ConditionUnknown, MarkLost: !lost}
	wanted := []core.Taint{Unreachable}
	if in.Off && (len(in.Node.Status.VolumesAttached) > 0 || !c.hasPinnedStatefulSet(in.Node)) {
		wanted = append(wanted, OutOfService)
	}
	for _, t := range wanted {
		if !slices.ContainsFunc(in.Node.Spec.Taints, func(have core.Taint) bool { return have.MatchTaint(&t) }) {
			plan.Taints = append(plan.Taints, t)
		}
	}
	for _, p := range c.podsOn(in.Node.Name) {
		if PodReady(p) {
			plan.Unready = append(plan.Unready, p)
		}
		for _, ip := range p.Status.PodIPs {
			if address, err := netip.ParseAddr(ip.IP); err == nil {
				plan.PodAddresses = append(plan.PodAddresses, address)
			}
		}

		switch kind, _ := c.Classify(p); {
		case lost && p.CreationTimestamp.After(lostAt.Add(schedulerLag)):
		case p.DeletionGracePeriodSeconds != nil && *p.DeletionGracePeriodSeconds == 0: // a finalizer holds it
		case kind == Stateless && c.workloadOf(p).Kind == "StatefulSet": // it waits until the old pod is gone
			plan.ForceDelete = append(plan.ForceDelete, p)
		case kind == Stateless && p.DeletionTimestamp == nil:
			plan.Delete = append(plan.Delete, p)
		case kind == Exclusive && in.Off:
			plan.ForceDelete = append(plan.ForceDelete, p)
		case kind == Exclusive && !slices.Contains(plan.Waiting, c.workloadOf(p)):
			plan.Waiting = append(plan.Waiting, c.workloadOf(p))
		}
	}

	c.withdrawAPIServer(&plan.Withdrawal, in.Node)
	c.withdrawEndpoints(&plan.Withdrawal, slices.Concat(plan.Unready, c.redundantReplicas(in.Node)))
	return plan
}

// hasPinnedStatefulSet reports whether OutOfService would do harm. Unless such a pod is held,
// Kubernetes evicts it after five minutes, and would then force-delete it.
func (c *Cluster) hasPinnedStatefulSet(n *core.Node) bool {
	return slices.ContainsFunc(c.podsOn(n.Name), func(p *core.Pod) bool {
		kind, _ := c.Classify(p)
		return kind == Pinned && c.workloadOf(p).Kind == "StatefulSet"
	})
}

// leasesOf returns the leases of the lost machine. Kubernetes' programs hold them as HOSTNAME_UUID,
// and k3s's own as HOSTNAME.
func (c *Cluster) leasesOf(in Incident) (leases []*coordination.Lease) {
	hostname := in.Node.Annotations[HostnameAnnotation]
	if hostname == "" || hostname == in.Hostname { // the survivor's would match too
		return nil
	}
	for i, l := range c.Leases {
		if l.Spec.HolderIdentity == nil {
			continue
		}
		holder := *l.Spec.HolderIdentity
		if id, ok := strings.CutPrefix(holder, hostname+"_"); holder == hostname || ok && !strings.Contains(id, "_") {
			leases = append(leases, &c.Leases[i])
		}
	}
	return leases
}

// MayCutPower reports whether a lost server's Node allows that. A server that has drained or shut down is
// probably rebooting, and would stay off, so it is spared until it is overdue.
func MayCutPower(n *core.Node, overdue bool) bool {
	return n.Annotations[LostAnnotation] != "" && !Ready(n) && (overdue || !Expected(n))
}

// Expected reports whether the server's silence was announced.
func Expected(n *core.Node) bool {
	return n.Annotations[CordonedAnnotation] != "" || n.Annotations[ShutdownAnnotation] != ""
}

// Booting reports whether a server's clean shutdown is so recent that its k3s may still be starting. n may be nil.
func Booting(n *core.Node, now time.Time) bool {
	if n == nil {
		return false
	}
	at, ok := annotatedTime(n, ShutdownAnnotation)
	return ok && now.Sub(at).Abs() < startTimeout
}

// SwitchedOff reports whether kineshim has cut the server's power. readOff is what its switch has reported.
func SwitchedOff(n *core.Node, readOff bool) bool {
	return n.Annotations[SwitchedOffAnnotation] != "" || readOff && n.Annotations[FencedAnnotation] != ""
}
