package restartcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"kineshim/cmd/shimctl/internal/console"
	"kineshim/cmd/shimctl/internal/render"
	"kineshim/internal/timers"
	"kineshim/restarts"
	"kineshim/restarts/machine"
	"kineshim/status/words"
)

// follow shows the progress of a request until it ends. Without an ID, it takes the latest one.
func (s *server) follow(ctx context.Context, id string) error {
	report := console.WaitReport{Out: s.app.Stdout, Began: time.Now()}
	shown := restarts.Request{ID: id, Patience: defaultWait}

	for lastRead := time.Now(); ctx.Err() == nil; timers.Sleep(ctx, machine.StepEvery) {
		q, err := s.LoadRequest(ctx)
		switch {
		case err != nil && time.Since(lastRead) > shown.Patience:
			return err
		case err != nil:
			report.Show(err.Error(), time.Now())
			continue
		case shown.ID != "" && q.ID != shown.ID:
			return errors.New("the request was replaced by another one, or by a restore: see shimctl status")
		case q.ID == "":
			return errors.New("no rolling restart has been requested")
		}

		s.printChanges(shown, q)
		shown, lastRead = q, time.Now()

		c := words.SayOne(q.Condition())
		switch {
		case q.Succeeded():
			fmt.Fprintln(s.app.Stdout, c.Summary)
			return nil
		case c.Fails():
			return fmt.Errorf("%s\n%s", c.Summary, render.Indent(strings.Join(slices.Concat(c.Details, c.Remedy), "\n")))
		case !q.InProgress():
			return errors.New(c.Summary)
		}
		report.Show(q.Progress(), time.Now())
	}
	return errors.New("interrupted, but the rolling restart continues. To end it: " + restarts.CancelCommand)
}

func (s *server) printChanges(before, now restarts.Request) {
	for i, t := range now.Turns {
		switch t.Phase {
		case before.Turns[i].Phase:
		case restarts.Begun:
			fmt.Fprintf(s.app.Stdout, "%s begins to %s.\n", t.Server, t.Action.Verb())
		case restarts.Back:
			fmt.Fprintf(s.app.Stdout, "%s is back.\n", t.Server)
		}
	}
}
