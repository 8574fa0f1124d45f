package workloads

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	core "k8s.io/api/core/v1"

	"kineshim/internal/timers"
	pb "kineshim/proto"
	"kineshim/workloads/rules"
)

const (
	// drainEvery is the pause between two steps of a drain.
	drainEvery = 500 * time.Millisecond
	// silenceGrace is how long a drain waits for the other server, which may be busy starting the moved pods.
	silenceGrace = 5 * time.Second
)

// awaitDrainable returns a current snapshot and this server's Node, if its pods have somewhere to go.
func (m *Manager) awaitDrainable(ctx context.Context,
	snapshot func() (*rules.Cluster, error)) (*rules.Cluster, *core.Node, error) {
	for began := time.Now(); ; {
		c, err := snapshot()
		if err != nil {
			return nil, nil, err
		}

		own, err := m.drainable(c)
		standing := m.cfg.Standing()
		if err != nil || !standing.PeerHeard.IsZero() {
			return c, own, err
		}

		if standing.PeerStopping || time.Since(began) >= silenceGrace || !timers.Sleep(ctx, drainEvery) {
			return nil, nil, refuse("%s can't take pods: it is down or unreachable. See shimctl status", m.cfg.Other)
		}
	}
}

// drainable returns this server's Node if the other server's Node accepts its pods.
func (m *Manager) drainable(c *rules.Cluster) (*core.Node, error) {
	own, other := c.Server(m.cfg.Self), c.Server(m.cfg.Other)
	switch {
	case own == nil:
		return nil, refuse("%s has no node in Kubernetes yet: see kubectl get nodes", m.cfg.Self)
	case other != nil && other.Annotations[rules.CordonedAnnotation] == rules.ForMaintenance:
		return nil, refuse("%s is in maintenance: first run shimctl maintenance end there", m.cfg.Other)
	case !rules.AcceptsPods(other):
		return nil, refuse("%s can't take pods: it is down, not ready or cordoned. See kubectl get nodes", m.cfg.Other)
	}
	return own, nil
}

// requireCopies refuses while switching this server off would take a Longhorn volume away, or may.
func (m *Manager) requireCopies(ctx context.Context, a *api) error {
	const override = "To continue anyway, add --ignore-volumes"
	c, err := a.snapshot(ctx, withNodes)
	own := c.Server(m.cfg.Self)
	if err != nil || own == nil {
		return err
	}
	if err := a.addReplicas(ctx, c); err != nil {
		return refuse("%v. %s", err, override)
	}
	if volumes, _ := c.OnlyOn(own.Name); len(volumes) > 0 {
		return refuse("%s has the only good copy of volume %s. Wait until Longhorn has rebuilt the other: "+
			"shimctl wait --for healthy --ignore-restart-needed. %s", m.cfg.Self, named(volumes), override)
	}
	return nil
}

// announceShutdown spares this server's power while it reboots, whoever has cordoned it, and whether or not
// its pods can move.
func (m *Manager) announceShutdown(ctx context.Context, a *api) error {
	c, err := a.snapshot(ctx, withNodes)
	own := c.Server(m.cfg.Self)
	if err != nil || own == nil {
		return err
	}
	return a.updateNode(ctx, own.Name, change{"ShuttingDown", "the machine is shutting down"},
		func(n *core.Node) { n.Annotations[rules.ShutdownAnnotation] = timestamp() })
}

// drain cordons this server's Node, and returns when no pod that can move is left on it. It stops if
// the other server no longer takes pods, for example because it is shutting down too.
func (m *Manager) drain(ctx context.Context, a *api, why string, progress func(*pb.DrainProgress)) error {
	defer a.flush(ctx)
	began := time.Now()
	var attached []core.UniqueVolumeName
	observe := func() (*rules.Cluster, error) {
		c, err := a.snapshot(ctx, withPods)
		if err != nil {
			return nil, err
		}
		return c, m.observe(ctx, a, c)
	}

	for ; ; timers.Sleep(ctx, drainEvery) {
		c, own, err := m.awaitDrainable(ctx, observe)
		if err != nil {
			return err
		}
		if !own.Spec.Unschedulable || why == rules.ForMaintenance &&
			own.Annotations[rules.CordonedAnnotation] == rules.ForShutdown {
			if err := a.cordon(ctx, own.Name, why); err != nil {
				return err
			}
			continue // the other server may have done the same in the meantime
		}
		step := c.Drain(own, began)
		attached = slices.DeleteFunc(append(attached, step.Volumes...), func(v core.UniqueVolumeName) bool {
			return !slices.Contains(own.Status.VolumesInUse, v) && !rules.IsAttached(own, v)
		})
		slices.Sort(attached)
		attached = slices.Compact(attached)
		blocked, err := m.mover(a, fmt.Sprintf("draining server %s for %s", m.cfg.Self, why), drainLag).move(ctx, step.Moves)
		a.flush(ctx)
		switch waiting := append(blocked, step.Waiting...); {
		case err != nil:
			return err
		case len(waiting) > 0:
			progress(&pb.DrainProgress{Text: strings.Join(waiting, "; ")})
		case len(step.Moves) > 0:
			progress(&pb.DrainProgress{Text: fmt.Sprint("pods that are moving: ", len(step.Moves))})
		case len(attached) > 0:
			progress(&pb.DrainProgress{Text: fmt.Sprint("volumes that have yet to detach: ", len(attached))})
		default:
			rebuilding, single := c.OnlyOn(own.Name)
			staying := step.Staying
			if volumes := append(rebuilding, single...); len(volumes) > 0 {
				staying = append(staying, fmt.Sprintf("%s has the only good copy of volume %s", m.cfg.Self, named(volumes)))
			}
			if why == rules.ForMaintenance {
				staying = append(staying, m.standpoint().stopping()...)
			}
			progress(&pb.DrainProgress{Staying: staying})
			return nil
		}
	}
}

func (a *api) cordon(ctx context.Context, node, why string) error {
	return a.updateNode(ctx, node, change{"Cordoned", "cordoned the node for " + why}, func(n *core.Node) {
		n.Spec.Unschedulable, n.Annotations[rules.CordonedAnnotation] = true, why
	})
}

func (a *api) uncordon(ctx context.Context, node string) error {
	return a.updateNode(ctx, node, change{"Uncordoned", "the node accepts pods again"}, func(n *core.Node) {
		n.Spec.Unschedulable, n.Annotations[rules.ReturnedAnnotation] = false, timestamp()
		delete(n.Annotations, rules.CordonedAnnotation)
	})
}
