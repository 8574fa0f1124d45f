package workloads

import (
	"context"
	"errors"
	"slices"
	"time"

	core "k8s.io/api/core/v1"

	"kineshim/workloads/rules"
)

// kubeletTimeout is how long a machine that has returned is checked often for its kubelet.
const kubeletTimeout = 5 * time.Minute

// upkeep maintains this server's own Node, relieves a server without k3s and, with all, undoes the effects of
// past incidents. It reports whether it expects more to do soon.
func (m *Manager) upkeep(ctx context.Context, a *api, all bool) (busy bool, err error) {
	defer a.flush(ctx)
	c, err := a.snapshot(ctx, withNodes)
	if err != nil {
		return false, err
	}
	errs := []error{m.relieve(ctx, a, c), m.notePowerIsBack(ctx, a, c), m.observe(ctx, a, c), m.register(ctx, a, c),
		m.refreshSurvey(ctx, a), m.tidyOwnNode(ctx, a, c), a.followCordons(ctx, c), m.recordBroken(ctx, a)}
	silent := m.cfg.Standing().PeerHeard.IsZero()
	for _, n := range c.Nodes {
		switch {
		case !all:
		case rules.Returned(&n):
			errs = append(errs, a.readmit(ctx, n.Name))
		case n.Annotations[rules.LostAnnotation] != "":
			busy = !silent && time.Since(m.actedAt) < kubeletTimeout
		case n.Annotations[rules.VacatedAnnotation] != "" && rules.Ready(&n):
			errs = append(errs, a.endVacancy(ctx, n.Name))
		case n.Annotations[rules.ReturnedAnnotation] != "" && !m.cfg.Standing().Paused:
			errs = append(errs, m.spread(ctx, a, n.Name))
		}
	}
	return busy, errors.Join(errs...)
}

// register marks this machine's Node, so that the other server can find it when this one is lost.
func (m *Manager) register(ctx context.Context, a *api, c *rules.Cluster) error {
	hostname, err := m.sys.hostname()
	if err != nil {
		return err
	}
	addresses, err := m.cfg.Addresses()
	if err != nil {
		return err
	}
	own := c.OwnNode(addresses, hostname)
	if own == nil { // k3s is starting, or runs no kubelet
		return nil
	}
	for _, n := range c.Nodes {
		if n.Name != own.Name && n.Annotations[rules.ServerAnnotation] == m.cfg.Self { // a replaced machine
			err = errors.Join(err, a.updateNode(ctx, n.Name, changef("Unregistered", "server %s is now node %s",
				m.cfg.Self, own.Name), func(n *core.Node) { delete(n.Annotations, rules.ServerAnnotation) }))
		}
	}
	if own.Annotations[rules.ServerAnnotation] == m.cfg.Self && own.Annotations[rules.HostnameAnnotation] == hostname {
		return err
	}
	return errors.Join(err, a.updateNode(ctx, own.Name, changef("Registered", "the node is server %s", m.cfg.Self),
		func(n *core.Node) {
			n.Annotations[rules.ServerAnnotation], n.Annotations[rules.HostnameAnnotation] = m.cfg.Self, hostname
			n.Annotations[rules.ReturnedAnnotation] = timestamp() // all replicas may be on the server that came first
		}))
}

// tidyOwnNode removes the marks of a shutdown or a maintenance that is over.
func (m *Manager) tidyOwnNode(ctx context.Context, a *api, c *rules.Cluster) (err error) {
	n, other := c.Server(m.cfg.Self), c.Server(m.cfg.Other)
	if n == nil {
		return nil
	}
	running, why := !m.shuttingDown.Load(), n.Annotations[rules.CordonedAnnotation]
	if why == rules.ForShutdown && running || why != "" && !n.Spec.Unschedulable { // by someone else
		err = a.uncordon(ctx, n.Name)
	}
	if n.Annotations[rules.ShutdownAnnotation] != "" && running && rules.Ready(n) {
		err = errors.Join(err, a.updateNode(ctx, n.Name, change{"Booted", "the shutdown is over"}, func(n *core.Node) {
			if !m.shuttingDown.Load() {
				delete(n.Annotations, rules.ShutdownAnnotation)
			}
		}))
	}
	if n.Annotations[rules.LiftedAnnotation] != "" && !m.cfg.Standing().PeerHeard.IsZero() && rules.AcceptsPods(other) {
		err = errors.Join(err, a.updateNode(ctx, n.Name, changef("Relieved", "server %s takes pods again", m.cfg.Other),
			func(n *core.Node) { delete(n.Annotations, rules.LiftedAnnotation) }))
	}
	return err
}

// readmit ends an incident. Kubernetes removes the other taint, and the kubelet marks pods as ready.
func (a *api) readmit(ctx context.Context, node string) error {
	return a.updateNode(ctx, node, change{"ServerReturned", "the server is back"}, func(n *core.Node) {
		if !rules.Returned(n) {
			return
		}
		n.Spec.Taints = slices.DeleteFunc(n.Spec.Taints, func(t core.Taint) bool {
			return t.Key == rules.OutOfService.Key && t.Value == rules.OutOfService.Value
		})
		delete(n.Annotations, rules.LostAnnotation)
		delete(n.Annotations, rules.FencedAnnotation)
		delete(n.Annotations, rules.SwitchedOffAnnotation)
		n.Annotations[rules.ReturnedAnnotation] = timestamp()
	})
}

// spread moves one replica to a node that has returned.
func (m *Manager) spread(ctx context.Context, a *api, node string) error {
	c, err := a.snapshot(ctx, withPods)
	i := slices.IndexFunc(c.Nodes, func(n core.Node) bool { return n.Name == node })
	if err != nil || i < 0 {
		return err
	}
	moves, done := c.Spread(&c.Nodes[i], time.Now())
	var failed error
	for one := range slices.Chunk(moves, 1) {
		blocked, err := m.mover(a, "spreading its replicas to node "+node, spreadLag).move(ctx, one)
		if err == nil && len(blocked) == 0 {
			break
		}
		failed = errors.Join(failed, err) // a pod that can't be evicted must not hold up the others
	}
	if !done {
		return failed
	}
	since := c.Nodes[i].Annotations[rules.ReturnedAnnotation]
	return a.updateNode(ctx, node, change{"Spread", "no more replicas move to the node"}, func(n *core.Node) {
		if n.Annotations[rules.ReturnedAnnotation] == since {
			delete(n.Annotations, rules.ReturnedAnnotation)
		}
	})
}
