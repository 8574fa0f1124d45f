package workloads

import (
	"context"
	"errors"
	"fmt"
	"time"

	core "k8s.io/api/core/v1"

	"kineshim/workloads/fence"
	"kineshim/workloads/rules"
)

// rereadEvery is how often a power switch that gave no proof is read again.
const rereadEvery = 10 * time.Second

var errStillOn = errors.New("it reports on")

// seekProof uses the other server's power switch in the background, if it has one.
func (m *Manager) seekProof(ctx context.Context, a *api, node string, in incident) {
	settings, ok := m.cfg.Settings().Fence[m.cfg.Other]
	if !ok || time.Since(in.switchedAt) < rereadEvery || !m.switching.CompareAndSwap(false, true) {
		return
	}
	m.workers.Go(func() {
		defer m.switching.Store(false)
		defer a.flush(ctx)
		err := m.switchOff(ctx, a, node, fence.New(settings), in)
		if err != nil && in.switchProblem == nil {
			m.cfg.Log.Warn("the power switch gives no proof", "node", m.cfg.Other, "error", err)
		}
		m.update(in, func(in *incident) {
			if in.switchProblem == nil || !errors.Is(err, errStillOn) { // which would hide why it is still on
				in.switchProblem = err
			}
			if in.switchedAt = time.Now(); err == nil && in.proof == "" {
				in.proof = "its power switch reports off"
			}
		})
	})
}

// switchOff returns nil once the switch reports off. It cuts the power at most once per incident,
// even across restarts: someone may have switched the machine on again to repair it.
func (m *Manager) switchOff(ctx context.Context, a *api, node string, power fence.Switch, in incident) error {
	mayCut := func() bool {
		v, now := m.current()
		s := m.cfg.Standing()
		return v.Lost && now.heard.Equal(in.heard) && s.Primary && s.Majority && !s.Paused
	}
	first := false
	c := changef("Fencing", "switching off server %s, so that its exclusive pods can move", m.cfg.Other)
	if err := a.updateNode(ctx, node, c, func(n *core.Node) {
		// A server that has drained is probably rebooting, and would stay off.
		expected := n.Annotations[rules.CordonedAnnotation] != "" && time.Since(in.heard) < m.cfg.Settings().HoldOff
		first = n.Annotations[rules.FencedAnnotation] == "" && n.Annotations[rules.LostAnnotation] != "" &&
			!rules.Ready(n) && !expected && mayCut()
		if first {
			n.Annotations[rules.FencedAnnotation] = timestamp()
		}
	}); err != nil {
		return err
	}
	var notCut error
	if first && mayCut() { // the write may have taken a while
		notCut = power.Off(ctx)
	}
	switch off, err := power.IsOff(ctx); {
	case off:
		return nil
	case notCut != nil:
		return fmt.Errorf("switch off: %w", notCut)
	case err != nil:
		return fmt.Errorf("read its state: %w", err)
	}
	return errStillOn
}
