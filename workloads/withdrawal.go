package workloads

import (
	"context"
	"errors"
	"net/netip"
	"time"

	core "k8s.io/api/core/v1"
	discovery "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/types"

	"kineshim/internal/timers"
	"kineshim/k3s/k3sdata"
	"kineshim/workloads/rules"
	"kineshim/workloads/watches"
)

// withdrawAfter is the silence after which replicas leave their Services. By default that is 2 s,
// which is what both members need for their first test of the machine.
func withdrawAfter(moveAfter time.Duration) time.Duration { return moveAfter * 2 / 5 }

// mayWithdraw reports whether the other machine would be lost, if move_after were withdrawAfter.
func (m *Manager) mayWithdraw() bool {
	standing := m.cfg.Standing()
	if !standing.Primary || standing.Paused || !standing.PeerHeard.IsZero() {
		return false
	}

	settings := m.cfg.Settings()
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.verdictLocked(withdrawAfter(settings.MoveAfter), settings.HoldOff).Lost
}

// withdrawEarly keeps a silent machine's replicas out of their Services until the rescue begins. It
// has its own goroutine, so that a slow request here can't delay the rescue, nor the reverse.
func (m *Manager) withdrawEarly(ctx context.Context) {
	for {
		every := m.stepInterval()
		if a := m.api.Load(); a != nil && m.mayWithdraw() && !m.situation().act {
			busy, err := m.withdrawReplicas(ctx, a)
			if err != nil && ctx.Err() == nil { // the loop reports a failure that lasts
				m.cfg.Log.Info("can't take the silent server's replicas out of their Services; retrying", "error", err)
			}

			every = suspectEvery
			if busy || err != nil {
				every = busyEvery
			}
		}

		if !timers.Sleep(ctx, timers.Align(every)) {
			return
		}
	}
}

// withdrawReplicas makes one pass, and reports whether there was anything to do.
func (m *Manager) withdrawReplicas(ctx context.Context, a *api) (busy bool, err error) {
	defer a.flush(ctx)

	registered, err := m.registeredAPIServers(ctx)
	if err != nil {
		return false, err
	}
	c, err := a.snapshot(ctx, withEverything)
	if err != nil {
		return false, err
	}

	node := c.Server(m.cfg.Other)
	if node == nil || rules.Returned(node) || !m.mayWithdraw() { // it may have returned during the snapshot
		return false, nil
	}
	w := c.Withdraw(node, registered > 0)

	// The plan relies on this server's replicas. If this machine stalls for longer, the other server
	// may return and withdraw those, and a late request would leave a Service with no endpoint.
	promptly, cancel := context.WithTimeout(ctx, withdrawAfter(m.cfg.Settings().MoveAfter))
	defer cancel()
	err = m.withdraw(promptly, a, w, "ServerSilent", "silent")

	m.resetWatches(ctx, w.Dead)
	return len(w.Unready)+len(w.Slices) > 0, err
}

// withdraw continues after a failure, so that one refused request doesn't keep the other pods in
// their Services. reason and state describe the other server in the Events.
func (m *Manager) withdraw(ctx context.Context, a *api, w rules.Withdrawal, reason, state string) error {
	var errs []error
	for _, address := range w.APIServers { // first, or the survivor's API server would add it again
		errs = append(errs, k3sdata.Set(ctx, m.cfg.Datastore, k3sdata.APIServerKey(address), nil))
	}

	// Pods precede slices, or a running controller would undo the edits.
	marked := changef(reason, "marked the pod as not ready: server %s is %s", m.cfg.Other, state)
	errs = append(errs, each(w.Unready, func(p *core.Pod) error { return a.markUnready(ctx, p, marked) }))

	removed := changef(reason, "removed the endpoints of %s server %s", state, m.cfg.Other)
	errs = append(errs, each(w.Slices, func(s *discovery.EndpointSlice) error {
		err := a.Patch(ctx, endpoints.In(s.Namespace), s.Name, types.MergePatchType, fields{
			"metadata": fields{"resourceVersion": s.ResourceVersion}, "endpoints": s.Endpoints,
		})
		return a.record(err, "discovery.k8s.io/v1", "EndpointSlice", s, removed)
	}))
	return errors.Join(errs...)
}

// resetWatches resets this machine's connections to dead API servers in the background.
func (m *Manager) resetWatches(ctx context.Context, dead []netip.AddrPort) {
	if len(dead) == 0 || !m.resetting.CompareAndSwap(false, true) {
		return
	}
	m.workers.Go(func() {
		defer m.resetting.Store(false)
		for _, server := range dead {
			err := m.resetWatchesOf(ctx, server)
			if err != nil && ctx.Err() == nil && !m.resetFailed.Swap(true) {
				m.cfg.Log.Warn("pods may need 45 s to notice the lost API server", "address", server, "error", err)
			}
		}
	})
}

// resetWatchesOf waits until kube-proxy has updated its rules, or the other machine has returned.
func (m *Manager) resetWatchesOf(ctx context.Context, server netip.AddrPort) error {
	for began := time.Now(); m.mayWithdraw() || m.situation().act; {
		n, err := m.sys.resetWatches(ctx, server)
		if n > 0 {
			m.cfg.Log.Info("reset the pods' connections to the lost API server", "address", server, "connections", n)
		}

		mayRetry := errors.Is(err, watches.ErrStillInService) && time.Since(began) < idleEvery
		if !mayRetry || !timers.Sleep(ctx, alertEvery) {
			return err
		}
	}
	return nil
}
