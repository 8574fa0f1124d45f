package workloads

import (
	"context"
	"errors"

	core "k8s.io/api/core/v1"

	"kineshim/workloads/rules"
)

// followCordons lets replicas spread back to a server after someone else's cordon. Each server does
// this for both Nodes, because an upgrade stops the API server of the cordoned one.
func (a *api) followCordons(ctx context.Context, c *rules.Cluster) error {
	var errs []error
	for _, n := range c.Nodes {
		switch {
		case rules.ForeignCordonBegan(&n):
			errs = append(errs, a.noteCordon(ctx, n.Name))
		case rules.ForeignCordonEnded(&n):
			errs = append(errs, a.noteUncordon(ctx, n.Name))
		}
	}
	return errors.Join(errs...)
}

func (a *api) noteCordon(ctx context.Context, node string) error {
	return a.updateNode(ctx, node, change{"CordonSeen", "someone else has cordoned the node"}, func(n *core.Node) {
		n.Annotations[rules.ForeignCordonAnnotation] = "true"
		delete(n.Annotations, rules.ReturnedAnnotation)
	})
}

func (a *api) noteUncordon(ctx context.Context, node string) error {
	return a.updateNode(ctx, node, change{"CordonEnded", "the node accepts pods again"}, func(n *core.Node) {
		if rules.ForeignCordonEnded(n) {
			delete(n.Annotations, rules.ForeignCordonAnnotation)
			n.Annotations[rules.ReturnedAnnotation] = timestamp()
		}
	})
}
