package workloads

import (
	"context"
	"errors"
	"time"

	core "k8s.io/api/core/v1"

	"kineshim/workloads/fence"
	"kineshim/workloads/kube"
	"kineshim/workloads/liveness"
	"kineshim/workloads/rules"
)

// rereadEvery is how often a power switch that gave no proof is read again.
const rereadEvery = 10 * time.Second

// seekProof uses the other server's power switch in the background, if it has one.
func (m *Manager) seekProof(ctx context.Context, a *api, c *rules.Cluster, node *core.Node, in incident) {
	settings, ok := m.cfg.Settings().Fence[m.cfg.Other]
	if !ok || time.Since(in.switchedAt) < rereadEvery || !m.switching.CompareAndSwap(false, true) {
		return
	}
	spared := ""
	switch volumes, _ := c.OnlyOn(node.Name); {
	case node.Annotations[rules.FencedAnnotation] != "":
	case len(volumes) > 0: // nothing would switch it on again
		spared = "it has the only good copy of volume " + named(volumes)
	case rules.Expected(node) && !m.overdue(in):
		spared = "it was shut down or drained, and " + liveness.Deadline(in.heard.Add(m.cfg.Settings().HoldOff))
	}
	m.workers.Go(func() {
		defer m.switching.Store(false)
		defer a.flush(ctx)
		report := func(err error) {
			m.cfg.Log.Warn("the power switch gives no proof", "node", m.cfg.Other, "error", err)
			m.update(in, func(in *incident) { in.switchProblem = err })
		}
		power, first, err := m.sys.powerSwitch(settings), false, error(nil)
		if spared == "" {
			first, err = m.announceCut(ctx, a, node.Name, in)
		}
		if err == nil {
			err = m.cutOrConfirm(ctx, a, node, in, power, first, report)
		}
		_, now := m.current()
		if err != nil && now.switchProblem == nil && (spared == "" || !errors.Is(err, fence.ErrOn)) {
			report(err) // only the first, since a later "on" would hide why it is still on
		}
		m.update(in, func(in *incident) {
			in.switchedAt = time.Now()
			in.spared = spared
			in.readOff = err == nil
			if err == nil && in.proof == "" {
				in.proof = "its power switch reports off"
			}
		})
	})
}

// cutOrConfirm returns nil once the switch reads off. It switches only for the first call of an incident, or to
// continue a cut that a restart has interrupted.
func (m *Manager) cutOrConfirm(ctx context.Context, a *api, node *core.Node, in incident, power fence.Power,
	first bool, report func(error)) (err error) {
	due := func() bool { return first || m.continuesCut(node) }
	if !first {
		err = fence.Confirm(ctx, power)
	}
	if first || (err != nil && due()) {
		err = fence.Cut(ctx, power, func() bool { return due() && m.mayStillCut(ctx, a, node.Name, in) }, report)
	}
	if err == nil || ctx.Err() == nil {
		m.recordUnfinishedCut(false)
	}
	return err
}

func (m *Manager) overdue(in incident) bool { return time.Since(in.heard) >= m.cfg.Settings().HoldOff }

func (m *Manager) mayCut(n *core.Node, in incident) bool {
	v, now := m.current()
	s := m.cfg.Standing()
	return v.Lost && now.heard.Equal(in.heard) && now.proof == "" && s.Primary && s.Majority && !s.Paused &&
		s.PeerHeard.IsZero() && rules.MayCutPower(n, m.overdue(in))
}

func (m *Manager) mayStillCut(ctx context.Context, a *api, node string, in incident) bool {
	n, err := kube.Get[core.Node](ctx, a.Client, kube.Nodes, node)
	return err == nil && m.mayCut(n, in)
}

// announceCut reports whether this call may begin to cut the power. That is true at most once per incident,
// even across restarts: someone may have switched the machine on again to repair it.
func (m *Manager) announceCut(ctx context.Context, a *api, node string, in incident) (first bool, err error) {
	c := changef("Fencing", "switching off server %s, so that its exclusive pods can move", m.cfg.Other)
	err = a.updateNode(ctx, node, c, func(n *core.Node) {
		if first = n.Annotations[rules.FencedAnnotation] == "" && m.mayCut(n, in); first {
			m.recordUnfinishedCut(true)
			n.Annotations[rules.FencedAnnotation] = timestamp()
		}
	})
	return first, err
}
