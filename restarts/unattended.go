package restarts

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
)

// AllowRebootFile lets the update window reboot its server, if root owns it.
const AllowRebootFile = "/etc/kineshim/allow-reboot"

// unattendedPatience allows for Longhorn's rebuilds. Other alarms report a server that stays down sooner.
const unattendedPatience = time.Hour

// Work is what the update window should do on one server.
type Work struct {
	// Action is "" if nothing is due. Why has its reason.
	Action Action
	Why    string
	// Withheld is why the server isn't rebooted, although it needs that.
	Withheld string
	// Cures are the checks whose alarms can wait for the window, should they fail.
	Cures []health.Code
}

func (s *step) inWindow() bool {
	if s.window == nil {
		return false
	}
	start, _ := s.window.Next(time.Now())
	return !start.After(time.Now())
}

// windowID is the ID of the only request of the occurrence that starts then.
func windowID(start time.Time) string { return fmt.Sprint("window-", start.Unix()) }

// watchWindow requests a restart if one is due in the window. It returns the result of WindowMissed, if known.
func (s *step) watchWindow(ctx context.Context) ([]health.Condition, error) {
	var work Work
	if s.window != nil {
		start, end := s.nextChance()
		var err error
		if work, err = s.server.Work(ctx, end); err != nil {
			return nil, err
		}

		if s.memory.Due.Window != s.window.String() {
			s.memory.Due = due{Window: s.window.String(), By: end}
		}
		if work.Action != "" && !start.After(time.Now()) {
			prevented := s.requestUnattended(ctx, windowID(start), work.Action)
			s.memory.Due.Prevented = cmp.Or(s.memory.Due.Prevented, prevented)
		}
	}

	if work.Action == "" {
		s.memory.Due = due{}
	}
	return []health.Condition{s.windowCondition(work)}, s.memory.save(s.StateFile)
}

// nextChance returns the first occurrence of the window that can still have its run.
func (s *step) nextChance() (start, end time.Time) {
	start, end = s.window.Next(time.Now().Add(AcknowledgeWithin))
	if slices.Contains(s.memory.Seen, windowID(start)) {
		return s.window.Next(end)
	}
	return start, end
}

// requestUnattended returns what has prevented the request, if anything.
func (s *step) requestUnattended(ctx context.Context, id string, action Action) string {
	switch {
	case s.request.Failed():
		return "the last rolling restart had stopped"
	case s.request.InProgress():
		return "another rolling restart was in progress"
	}

	q := NewRequest(id, "the update window", action, unattendedPatience, s.view)
	q.Unattended = true
	if err := s.requireReady(ctx, q); err != nil {
		return reason(err)
	}
	if err := s.store.swap(ctx, s.request, q); err != nil {
		return reason(err)
	}

	s.request = q
	return ""
}

func (s *step) windowCondition(work Work) health.Condition {
	self := s.view.Self
	c := health.Pass(healthcode.WindowMissed, self)
	prevented := s.memory.Due.Prevented
	if s.request.Unattended {
		prevented = cmp.Or(prevented, s.request.Canceled)
	}
	runsLate := s.request.Unattended && s.request.isOpen() && s.request.Asked.Before(s.memory.Due.By)

	switch {
	case s.windowErr != nil:
		return health.Fail(c.Code, self, observed.InvalidWindow{Err: s.windowErr.Error()})
	case s.window == nil:
		return c
	case work.Action != "" && time.Now().After(s.memory.Due.By) && !runsLate:
		return health.Fail(c.Code, self, observed.MissedWindow{
			Action: work.Action.Verb(), Why: work.Why, Prevented: prevented, Command: work.Action.command(),
		})
	}

	window := observed.UpdateWindow{Window: s.window.String(), Withheld: work.Withheld}
	if s.request.Failed() { // the window is blocked
		c.Params = window
		return c
	}

	window.Action, window.Why = work.Action.Verb(), work.Why
	c.Params = window
	for _, code := range work.Cures {
		c = c.Add(healthcode.Defers, string(code))
	}
	return c
}
