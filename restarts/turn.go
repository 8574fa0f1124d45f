package restarts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"kineshim/internal/process/service"
)

// takeTurn advances this server's turn, which points into s.request.
func (s *step) takeTurn(ctx context.Context, own *Turn) error {
	q := &s.request
	hasActed := s.memory.ActedFor == q.ID

	switch {
	case own.Phase == Begun && hasActed && own.hasRestarted(s.view):
		s.awaitReturn(ctx, own)
	case own.Phase == Begun && hasActed: // it may go down at any time
		own.Waiting = "" // act may have failed to store that
	case own.Phase == Begun && !q.isOpen():
		own.Phase = Acknowledged // only this server knows that it hasn't acted, and now it never will
	case !q.isOpen():
	case own.isOver(): // a pod may fail again before the other server acts
		own.Waiting = cmp.Or(s.awaitedPods(ctx, *own), reason(s.server.RequireQuiet(ctx)))
	case !s.isUnchanged(*own):
		q.Stopped = "kineshim on " + own.Server + " has restarted before its turn"
	case own.Phase == Asked:
		return s.acknowledge(ctx, own)
	case own.Phase == Acknowledged:
		s.claim(ctx, own)
	default:
		return s.act(ctx, own)
	}
	return nil
}

// isUnchanged reports whether this server is still the one that its turn names.
func (s *step) isUnchanged(own Turn) bool {
	sameBoot := own.Phase == Asked || own.BootID == s.view.BootID
	return sameBoot && own.Instance == s.view.Instances[own.Server]
}

func (s *step) acknowledge(ctx context.Context, own *Turn) error {
	own.Phase, own.BootID = Acknowledged, s.view.BootID

	// A restore may have removed that turn from the key.
	if last := s.memory.Acted; s.memory.ActedFor != "" && !last.hasRestarted(s.view) {
		s.request.Stopped = fmt.Sprintf("%s has yet to %s for an earlier request; run there: %s",
			own.Server, last.Action.Verb(), wordings[last.Action].byHand)
		return nil
	}

	if err := s.chooseAction(ctx, own); err != nil {
		return err
	}

	// Finding this now spares the other server a restart. While packages are being installed, it is too early.
	own.Waiting = reason(s.server.RequireQuiet(ctx))
	if own.Waiting == "" && own.Phase != Skipped {
		s.stopUnlessStartable(ctx, *own)
	}
	return nil
}

// chooseAction lets this server decide what the update window does to it.
func (s *step) chooseAction(ctx context.Context, own *Turn) error {
	if !s.request.Unattended {
		return nil
	}

	work, err := s.server.Work(ctx, time.Now())
	switch {
	case err != nil:
		return err
	case work.Action == "":
		own.Phase = Skipped
	default:
		own.Action = work.Action
	}
	return nil
}

func (s *step) stopUnlessStartable(ctx context.Context, own Turn) {
	if err := s.server.RequireStartable(ctx, own.Action); err != nil {
		s.request.Stopped = own.Server + " might not start again: " + reason(err)
	}
}

// claim begins the turn if it is next. The action follows in a later step, which has read that back.
func (s *step) claim(ctx context.Context, own *Turn) {
	q := &s.request
	if q.has(Asked) || q.next().Server != own.Server || s.otherTurn().Waiting != "" {
		own.Waiting = reason(s.server.RequireQuiet(ctx))
		return
	}

	err := s.requireReady(ctx, *q)
	if err == nil {
		err = s.chooseAction(ctx, own) // again, since the other server's pods may have moved here
	}
	if err == nil && own.Phase != Skipped {
		err = s.server.RequireUninhibited(ctx, own.Action)
	}

	own.Waiting = reason(err)
	if err == nil && own.Phase != Skipped {
		own.Phase = Begun
	}
}

func (s *step) otherTurn() Turn {
	if s.request.Turns[0].Server == s.view.Self {
		return s.request.Turns[1]
	}
	return s.request.Turns[0]
}

func (s *step) requireReady(ctx context.Context, q Request) error {
	if err := s.server.RequireQuiet(ctx); err != nil {
		return err
	}
	return s.server.RequireHealthy(ctx, q.Ignores)
}

// act checks everything again, since any time may have passed, and restarts this server.
func (s *step) act(ctx context.Context, own *Turn) (err error) {
	if s.awaitsBackup(ctx, own) { // all checks must follow it
		return nil
	}

	q := &s.request
	if s.stopUnlessStartable(ctx, *own); !q.isOpen() {
		return nil
	}
	if err := s.requireReady(ctx, *q); err != nil || s.otherTurn().Waiting != "" {
		own.Waiting = cmp.Or(reason(err), s.otherTurn().Waiting)
		return nil
	}

	roster, err := s.takeRoster(ctx, *own)
	if err == nil {
		err = s.server.RequireUninhibited(ctx, own.Action)
	}
	if own.Waiting = reason(err); err != nil {
		return nil
	}

	if s.view, err = s.server.View(ctx); err != nil {
		return err
	}
	if !s.isUnchanged(*own) {
		return errors.New("kineshim has just restarted")
	}

	unacted := s.memory
	s.memory.ActedFor, s.memory.Acted, s.memory.Roster = q.ID, *own, roster
	if err := s.memory.save(s.StateFile); err != nil {
		return err
	}

	err = s.server.Begin(ctx, own.Action)
	if err == nil {
		s.recordReboot(ctx, *own)
		return nil
	}

	q.Stopped = fmt.Sprintf("%s has failed to %s: %s", own.Server, own.Action.Verb(), reason(err))
	if !errors.Is(err, service.ErrRefused) {
		return nil
	}

	own.Phase, s.memory = Acknowledged, unacted
	return s.memory.save(s.StateFile)
}

// awaitReturn ends the turn once the cluster is healthy, including what the action should have cured,
// and this server's pods are ready again.
func (s *step) awaitReturn(ctx context.Context, own *Turn) {
	own.Phase = Back
	unhealthy := reason(s.requireReady(ctx, s.request))
	own.Phase = Begun

	// If the run stops, its alarm must name a missing pod even if there is another problem.
	pods := s.awaitedPods(ctx, *own)
	own.Waiting = cmp.Or(pods, unhealthy)
	if pods != "" && unhealthy != "" {
		own.Waiting = pods + "; " + unhealthy
	}

	if own.Waiting == "" {
		own.Phase = Back
	}
}
