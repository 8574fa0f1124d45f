package workloads

import (
	"context"
	"time"

	core "k8s.io/api/core/v1"

	"kineshim/internal/k3s/k3sdata"
	"kineshim/workloads/rules"
)

// otherAPIServerIsDown is an early sign that the other server's Node will turn NotReady.
func (m *Manager) otherAPIServerIsDown(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()
	running, err := k3sdata.APIServers(ctx, m.cfg.Datastore)
	return err == nil && len(running) == 1
}

// relieve takes the virtual address and the stateless pods from the other server, if only its k3s has failed.
// That server may be unable to see this itself.
func (m *Manager) relieve(ctx context.Context, a *api, c *rules.Cluster) error {
	m.mu.Lock()
	peerSince := m.peerSince
	m.mu.Unlock()
	s, own, other := m.cfg.Standing(), c.Server(m.cfg.Self), c.Server(m.cfg.Other)
	if s.Paused || peerSince.IsZero() || m.shuttingDown.Load() || !rules.MustRelieve(own, other, time.Now()) {
		return nil
	}
	why := "the Node of " + m.cfg.Other + " is not Ready"
	if !s.Primary && c.MayTakeOver(time.Now()) && m.cfg.Armed() {
		// First, so that the limit also holds after a crash.
		if err := a.updateNode(ctx, own.Name, changef("TakingOver", "asking to become the primary: %s", why),
			func(n *core.Node) { n.Annotations[rules.TookOverAnnotation] = timestamp() }); err != nil {
			return err
		}
		if err := m.cfg.TakeOver(ctx, why); err != nil {
			m.cfg.Log.Warn("can't take over from a server without k3s", "error", err)
		}
	}
	if time.Since(peerSince) < rules.ProvenAfter { // it may have just booted
		return nil
	}
	return a.vacate(ctx, m.cfg.Other, why)
}

func (a *api) vacate(ctx context.Context, server, why string) error {
	c, err := a.snapshot(ctx, withPods)
	n := c.Server(server)
	if err != nil || n == nil || rules.Ready(n) {
		return err
	}
	moves := c.Vacate(n)
	if len(moves) > 0 && n.Annotations[rules.VacatedAnnotation] == "" {
		err = a.updateNode(ctx, n.Name, changef("Vacating", "evicting stateless pods: %s", why),
			func(n *core.Node) { n.Annotations[rules.VacatedAnnotation] = timestamp() })
	}
	if err == nil {
		_, err = a.move(ctx, moves, why)
	}
	return err
}

// endVacancy lets replicas spread back to a Node whose k3s works again.
func (a *api) endVacancy(ctx context.Context, node string) error {
	return a.updateNode(ctx, node, change{"NodeRecovered", "k3s works again"}, func(n *core.Node) {
		delete(n.Annotations, rules.VacatedAnnotation)
		n.Annotations[rules.ReturnedAnnotation] = timestamp()
	})
}
