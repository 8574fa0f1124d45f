package workloads

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"time"

	coordination "k8s.io/api/coordination/v1"
	core "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"kineshim/workloads/kube"
	"kineshim/workloads/rules"
)

// errKubeletAlive means that the machine is cut off from its Raft address only.
var errKubeletAlive = errors.New("the other server's kubelet is reporting, although its machine doesn't answer")

// rescue does what remains to be done about the other server's loss, and reports whether there was
// anything.
func (m *Manager) rescue(ctx context.Context, a *api) (busy bool, err error) {
	m.rescuing.Lock()
	defer m.rescuing.Unlock()
	defer a.flush(ctx)
	hostname, err := m.sys.hostname()
	if err != nil {
		return false, err
	}
	c, err := a.snapshot(ctx, withEverything)
	if err != nil {
		return false, err
	}
	// After the snapshot: a proof covers only pods that were there before the machine went off.
	_, in := m.current()
	node := c.Server(m.cfg.Other)
	if node == nil || !m.situation().act { // an operator may have deleted the Node
		return false, nil
	}
	if rules.Returned(node) {
		m.holdOff("a kubelet has reported from a silent machine")
		return false, errKubeletAlive
	}
	plan := c.Rescue(rules.Incident{Node: node, Off: in.proof != "", Hostname: hostname})
	err = errors.Join(m.liftMaintenance(ctx, a, c), m.carryOut(ctx, a, node, plan, in), m.observe(ctx, a, c))
	if len(plan.Waiting) > 0 {
		m.seekProof(ctx, a, c, node, in)
	}
	m.releaseAttempts(plan.PodAddresses)
	return plan.MarkUnknown || len(plan.Taints)+len(plan.Unready)+len(plan.Delete)+len(plan.ForceDelete) > 0, err
}

// releaseAttempts lets clients that are still trying to connect to the lost pods reach others.
func (m *Manager) releaseAttempts(pods []netip.Addr) {
	if len(pods) == 0 {
		return
	}

	n, err := m.sys.releaseAttempts(pods)
	if n > 0 {
		m.cfg.Log.Info("released connection attempts that were tied to lost pods", "connections", n)
	}
	if err != nil { // the entries expire, and resetWatches warns of a lack of privileges
		m.cfg.Log.Debug("can't release connection attempts to lost pods", "error", err)
	}
}

// liftMaintenance lets this server take pods, because no other one can.
func (m *Manager) liftMaintenance(ctx context.Context, a *api, c *rules.Cluster) error {
	own := c.Server(m.cfg.Self)
	if own == nil || own.Annotations[rules.CordonedAnnotation] != rules.ForMaintenance || m.shuttingDown.Load() {
		return nil
	}
	lifted := changef("MaintenanceLifted", "ended the maintenance: server %s is lost", m.cfg.Other)
	return a.updateNode(ctx, own.Name, lifted, func(n *core.Node) {
		if n.Annotations[rules.CordonedAnnotation] == rules.ForMaintenance {
			n.Spec.Unschedulable, n.Annotations[rules.LiftedAnnotation] = false, timestamp()
			delete(n.Annotations, rules.CordonedAnnotation)
		}
	})
}

// holdOff ends the incident with its proof, and gives the other machine time to return.
func (m *Manager) holdOff(cause string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.tracker.HoldOff(cause, time.Now())
	m.incident = incident{}
}

// carryOut continues after a failure where that is safe, so that one refused request doesn't keep
// all applications down.
func (m *Manager) carryOut(ctx context.Context, a *api, node *core.Node, plan rules.Plan, in incident) error {
	lost := m.cfg.Other
	errs := []error{each(plan.Leases, func(l *coordination.Lease) error {
		return a.record(a.Patch(ctx, leases, l.Name, types.MergePatchType, fields{
			"metadata": fields{"resourceVersion": l.ResourceVersion}, "spec": fields{"holderIdentity": ""},
		}), "coordination.k8s.io/v1", "Lease", l,
			changef("LeaseReleased", "released the leader lease of lost server %s", lost))
	})}
	errs = append(errs, m.withdraw(ctx, a, plan.Withdrawal, "ServerLost", "lost"))
	m.resetWatches(ctx, plan.Dead)
	if err := m.markLost(ctx, a, node, plan, in); err != nil { // replacements would land on it again
		return errors.Join(append(errs, err)...)
	}
	forced := changef("ForceDeleted", "force-deleted the pod: server %s is lost, and the pod is marked stateless", lost)
	if in.proof != "" {
		forced = changef("ForceDeleted", "force-deleted the pod: server %s is off", lost)
	}
	return errors.Join(append(errs,
		each(plan.Delete, func(p *core.Pod) error {
			return a.deletePod(ctx, p, nil, changef("Deleted", "deleted the stateless pod: server %s is lost", lost))
		}),
		each(plan.ForceDelete, func(p *core.Pod) error {
			if m.ended(in) { // during the requests above; its kubelet may have started the pod again
				return nil
			}
			return a.deletePod(ctx, p, new(int64), forced)
		}),
	)...)
}

func (m *Manager) markLost(ctx context.Context, a *api, node *core.Node, plan rules.Plan, in incident) error {
	if plan.MarkUnknown {
		c := changef("ServerLost", "marked the node as unreachable: the machine of server %s is silent", m.cfg.Other)
		err := a.Patch(ctx, kube.Nodes, node.Name+"/status", types.StrategicMergePatchType, fields{
			"status": fields{"conditions": []fields{{
				"type": core.NodeReady, "status": core.ConditionUnknown, "reason": c.reason, "message": c.message,
				"lastTransitionTime": metav1.Now(),
			}}},
		})
		if err := a.record(err, "v1", "Node", node, c); err != nil {
			return err
		}
	}
	markOff := rules.SwitchedOff(node, in.readOff) && node.Annotations[rules.SwitchedOffAnnotation] == ""
	if !plan.MarkLost && !markOff && len(plan.Taints) == 0 {
		return nil
	}
	c := changef("Tainted", "tainted the node, so that no pod is scheduled on it")
	switch {
	case markOff && len(plan.Taints) == 0:
		c = change{"SwitchedOff", in.proof}
	case in.proof != "":
		c = changef("OutOfService", "tainted the node as out of service: %s", in.proof)
	}
	return a.updateNode(ctx, node.Name, c, func(n *core.Node) {
		if markOff && !m.ended(in) {
			n.Annotations[rules.SwitchedOffAnnotation] = timestamp()
		}
		if plan.MarkLost {
			n.Annotations[rules.LostAnnotation] = timestamp()
		}
		for _, t := range plan.Taints {
			if t.MatchTaint(&rules.OutOfService) && m.ended(in) { // it would detach volumes that are in use
				continue
			}
			if !slices.ContainsFunc(n.Spec.Taints, func(have core.Taint) bool { return have.MatchTaint(&t) }) {
				n.Spec.Taints = append(n.Spec.Taints, t)
			}
		}
	})
}
