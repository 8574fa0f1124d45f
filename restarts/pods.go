package restarts

import (
	"context"
	"fmt"
	"strings"
	"time"

	"kineshim/workloads/rules"
)

const (
	// steadyFor is how long the pods must stay ready. One that keeps crashing is ready after each start.
	steadyFor = 30 * time.Second
	// moveBackWithin limits the wait for replicas that are ready on the other server.
	moveBackWithin = 10 * time.Minute
	// maxNamed keeps a list of pods within the length of a reason.
	maxNamed = 3
)

// takeRoster returns what must be ready again before the other server's turn; nothing, if none follows.
func (s *step) takeRoster(ctx context.Context, own Turn) (rules.Roster, error) {
	if own.Action != Reboot || s.otherTurn().isOver() {
		return rules.Roster{}, nil
	}

	cluster, err := s.server.Pods(ctx)
	if err != nil {
		return rules.Roster{}, fmt.Errorf("it is unknown which pods are ready: %w", err)
	}
	if cluster == nil || cluster.Server(own.Server) == nil {
		return rules.Roster{}, nil
	}
	return cluster.Roster(cluster.Server(own.Server)), nil
}

// awaitedPods returns why this server's pods hold up the other server; "" if they don't. They do so
// only while the run is open, or a pod that never returns would block all later runs.
func (s *step) awaitedPods(ctx context.Context, own Turn) string {
	q := s.request
	hasRoster := s.memory.ActedFor == q.ID && len(s.memory.Roster.Entries) > 0
	if !hasRoster || !q.isOpen() {
		return ""
	}

	absent, err := s.findAbsences(ctx)
	if err != nil || len(absent.Missing) > 0 {
		s.readySince = time.Time{}
	} else if s.readySince.IsZero() {
		s.readySince = time.Now()
	}

	// Replicas that stay away must not use up a short --wait.
	mayMoveBack := own.Phase == Begun && time.Since(s.since) < min(moveBackWithin, q.Patience/3)

	switch {
	case err != nil:
		return "it is unknown whether its pods are ready again: " + reason(err)
	case len(absent.Missing) > 0:
		return fmt.Sprintf("not ready since the reboot of %s: %s. A new run, or --cancel, accepts that",
			own.Server, named(absent.Missing))
	case len(absent.Away) > 0 && mayMoveBack:
		return "replicas have yet to move back: " + named(absent.Away)
	case time.Since(s.readySince) < steadyFor:
		return fmt.Sprintf("the pods of %s must stay ready for %v", own.Server, steadyFor)
	}
	return ""
}

func (s *step) findAbsences(ctx context.Context) (rules.Absences, error) {
	cluster, err := s.server.Pods(ctx)
	if err != nil || cluster == nil {
		return rules.Absences{}, err
	}

	node := cluster.Server(s.view.Self)
	if node == nil {
		return rules.Absences{}, fmt.Errorf("%s has no Node in Kubernetes", s.view.Self)
	}
	return cluster.Absences(s.memory.Roster, node), nil
}

func named(all []string) string {
	if len(all) <= maxNamed {
		return strings.Join(all, ", ")
	}
	return fmt.Sprintf("%s, and %d more", strings.Join(all[:maxNamed], ", "), len(all)-maxNamed)
}
