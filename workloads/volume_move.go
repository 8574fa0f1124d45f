package workloads

import (
	"slices"
	"time"

	core "k8s.io/api/core/v1"

	"kineshim/workloads/rules"
)

const (
	// moveJudgedFor is how long after VolumeMove.ReadyBy an application that isn't ready begins an outage.
	// Later, it has a problem of its own. moveBlamedFor is how long that outage's advice is to move back.
	moveJudgedFor = 2 * surveyEvery
	moveBlamedFor = 24 * time.Hour
)

// VolumeMove is the last run of shimctl volumes move for a claim.
type VolumeMove struct {
	// These are names of Nodes. Holder has the current files.
	From, To, Holder string
	// Dead means that it is unfinished, and that its process has fallen silent.
	Dead bool
	// ReadyBy is when the pods should have started. It is zero while the move is unfinished.
	ReadyBy time.Time
	// WasReady means that a finished move has stopped a ready pod.
	WasReady bool
}

func (m VolumeMove) finished() bool { return !m.ReadyBy.IsZero() }

// applicationMove is the move of an application, with the servers' names instead of their Nodes'.
type applicationMove struct {
	VolumeMove
	workload rules.Workload
	// claim is one of its claims, as namespace/name. The command adds the others.
	claim string
}

// moveOf prefers an unfinished move. It returns false if there is no move, or if a server that is down
// has some of the files: the application is then pinned to it, like any other.
func (c *Catalog) moveOf(a rules.Application, nodes []core.Node, down []string) (found applicationMove, ok bool) {
	server := func(node string) string {
		if i := slices.IndexFunc(nodes, func(n core.Node) bool { return n.Name == node }); i >= 0 {
			return rules.Machine(&nodes[i])
		}
		return node
	}

	for _, v := range a.Volumes {
		m := c.entry(v.ClaimUID).Move
		m.From, m.To, m.Holder = server(m.From), server(m.To), server(m.Holder)

		switch {
		case m.To == "":
		case slices.Contains(down, m.Holder):
			return applicationMove{}, false
		case !ok || (found.finished() && !m.finished()):
			found, ok = applicationMove{m, a.Workload, a.Namespace + "/" + v.Name}, true
		}
	}
	return found, ok
}

// judgeMoves counts the applications that a move has left down as pending. A move that is making
// progress begins no outage, and makes an application that was already down count as starting.
func (o *observation) judgeMoves(catalog *Catalog, nodes []core.Node) {
	for _, a := range o.survey.applications {
		m, ok := catalog.moveOf(a, nodes, o.outage.Down)
		if !ok || a.Ready > 0 {
			continue
		}

		without := func(all []rules.Workload) []rules.Workload {
			return slices.DeleteFunc(all, func(w rules.Workload) bool { return w == a.Workload })
		}
		isPending := slices.Contains(o.outage.Pending, a.Workload)
		late := o.at.Sub(m.ReadyBy)
		interrupted := m.Dead || slices.Contains(o.outage.Down, m.To)
		progresses := !m.finished() || late < 0
		hasNotStarted := m.WasReady && (late < moveJudgedFor || (isPending && late < moveBlamedFor))

		switch {
		case interrupted, !progresses && hasNotStarted && len(o.outage.Down) == 0:
			o.outage.Waiting, o.outage.Pinned = without(o.outage.Waiting), without(o.outage.Pinned)
			o.outage.Starting = without(o.outage.Starting)
			o.outage.Pending = append(without(o.outage.Pending), a.Workload)
			o.failedMoves = append(o.failedMoves, m)
		case progresses && isPending:
			o.outage.Pending = without(o.outage.Pending)
			o.outage.Starting = append(o.outage.Starting, a.Workload)
		}
	}
}
