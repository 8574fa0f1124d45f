package workloads

import (
	"cmp"
	"context"
	"errors"
	"slices"

	core "k8s.io/api/core/v1"

	"kineshim/workloads/rules"
)

// explained returns the applications that may be down because of a server, or of a move of their volumes.
func (o *observation) explained(catalog *Catalog, nodes []core.Node) []rules.Workload {
	all := slices.Concat(o.outage.All(), o.outage.Unrecovered)
	for _, a := range o.survey.applications {
		if m, ok := catalog.moveOf(a, nodes, nil); ok && (!m.finished() || o.at.Before(m.ReadyBy)) {
			all = append(all, a.Workload)
		}
	}
	return all
}

// recordBroken stores which applications are broken on the Nodes, where it outlasts their pods and a reboot.
func (m *Manager) recordBroken(ctx context.Context, a *api) (err error) {
	for _, u := range m.standpoint().broken {
		event := changef("NotedApplications", "applications with a problem of their own: %s", cmp.Or(u.To, "none"))

		err = errors.Join(err, a.updateNode(ctx, u.Node, event, func(n *core.Node) {
			switch {
			case n.Annotations[rules.BrokenAnnotation] != u.From: // the other server was quicker
			case u.To == "":
				delete(n.Annotations, rules.BrokenAnnotation)
			default:
				n.Annotations[rules.BrokenAnnotation] = u.To
			}
		}))
	}
	return err
}
