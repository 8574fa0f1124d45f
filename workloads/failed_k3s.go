package workloads

import (
	"context"
	"slices"
	"time"

	core "k8s.io/api/core/v1"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/k3s/k3sdata"
	"kineshim/workloads/rules"
)

// unchangedFor allows for a request's timeout, and the 15 s for which a dead API server stays announced.
const unchangedFor = 45 * time.Second

// countAPIServers returns how many announce themselves in the datastore; 0 if that can't be read. It maintains
// unchangedAt: their absence counts only if it follows an observation during which one did.
func (m *Manager) countAPIServers(ctx context.Context) int {
	running, err := m.registeredAPIServers(ctx)
	if err != nil {
		return 0
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	frozen := m.blind && running == 0 && time.Since(m.unchangedAt) <= unchangedFor
	observed := !m.blind && running > 0
	if frozen || observed {
		m.unchangedAt = time.Now()
	}
	return running
}

func (m *Manager) registeredAPIServers(ctx context.Context) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()

	addresses, err := k3sdata.APIServers(ctx, m.cfg.Datastore)
	return len(addresses), err
}

// relieve takes the virtual address and the stateless pods from the other server, if only its k3s has failed.
// That server may be unable to see this itself.
func (m *Manager) relieve(ctx context.Context, a *api, c *rules.Cluster) error {
	m.mu.Lock()
	peerSince := m.peerSince
	m.mu.Unlock()
	s, own, other := m.cfg.Standing(), c.Server(m.cfg.Self), c.Server(m.cfg.Other)
	if s.Paused || peerSince.IsZero() || m.shuttingDown.Load() || !rules.MustRelieve(own, other, time.Now()) ||
		rules.FromEarlierBoot(own, m.cfg.BootID) {
		return nil
	}
	why := "the Node of " + m.cfg.Other + " is not Ready"
	if !s.Primary && m.cfg.Armed() {
		if err := m.takeOver(ctx, a, c, why); err != nil {
			return err
		}
	}
	if time.Since(peerSince) < rules.ProvenAfter { // it may have just booted
		return nil
	}
	return m.vacate(ctx, a, why)
}

// takeOver asks for a switchover, if the rate limit allows it.
func (m *Manager) takeOver(ctx context.Context, a *api, c *rules.Cluster, why string) error {
	own := c.Server(m.cfg.Self)
	record := func(n *core.Node) {
		n.Annotations[rules.TookOverAnnotation] = timestamp()
		delete(n.Annotations, rules.TookBackAnnotation)
	}
	if !c.MayTakeOver(time.Now()) {
		count, exempt := c.TakeBack(own, m.started)
		if m.served || !exempt {
			return nil
		}
		record = func(n *core.Node) { n.Annotations[rules.TookBackAnnotation] = count }
	}
	// First, so that the limits also hold after a crash.
	err := a.updateNode(ctx, own.Name, changef("TakingOver", "asking to become the primary: %s", why), record)
	if err != nil {
		return err
	}
	if err := m.cfg.TakeOver(ctx, why); err != nil {
		m.cfg.Log.Warn("can't take over from a server without k3s", "error", err)
	}
	return nil
}

// address returns whether the virtual address leads to a working k3s.
func (s standpoint) address() health.Condition {
	isInstalling := slices.Contains(s.neverReady, s.AddressOn) && !s.survey.hasUsersApplications()
	if !slices.Contains(s.notReady, s.AddressOn) || isInstalling {
		return health.Pass(healthcode.AddressWithoutNode, "")
	}
	return health.Fail(healthcode.AddressWithoutNode, "", observed.AddressOnUnreadyNode{
		Server: s.AddressOn, Starting: s.k3sIsStarting(s.AddressOn), Alternative: s.alternativeTo(s.AddressOn),
	})
}

func (m *Manager) vacate(ctx context.Context, a *api, why string) error {
	c, err := a.snapshot(ctx, withPods)
	n := c.Server(m.cfg.Other)
	if err != nil || n == nil || rules.Ready(n) {
		return err
	}
	moves := c.Vacate(n)
	if len(moves) > 0 && n.Annotations[rules.VacatedAnnotation] == "" {
		err = a.updateNode(ctx, n.Name, changef("Vacating", "evicting stateless pods: %s", why),
			func(n *core.Node) { n.Annotations[rules.VacatedAnnotation] = timestamp() })
	}
	if err == nil {
		_, err = m.mover(a, why, drainLag).move(ctx, moves)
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
