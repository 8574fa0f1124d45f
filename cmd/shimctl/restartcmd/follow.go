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
	"kineshim/internal/health"
	"kineshim/internal/timers"
	"kineshim/restarts"
	"kineshim/status/checks"
)

// settleFor is how long a new request waits for health, as just after a restart of the witness.
const settleFor = 30 * time.Second

// awaitHealthy leaves the reasons to its error, because they can be long. A dry run doesn't wait
// for the end of a lasting fault.
func (s *server) awaitHealthy(ctx context.Context, q restarts.Request, dryRun bool) error {
	began := time.Now()
	err := s.RequireHealthy(ctx, q.Ignores)
	if err == nil {
		return nil
	}
	if dryRun && slices.ContainsFunc(checks.Report(s.status), isLastingFault) {
		return err
	}

	fmt.Fprintf(s.app.Stdout, "Waiting up to %v for the cluster to become healthy.\n", settleFor)
	for err != nil && time.Since(began) <= settleFor && timers.Sleep(ctx, stepEvery) {
		err = s.RequireHealthy(ctx, q.Ignores)
	}
	return err
}

func isLastingFault(c health.Condition) bool {
	return c.Fails() && c.Impact.Rank() >= health.NotArmed.Rank() && c.Age > settleFor
}

// follow shows the progress of a request until it ends. Without an ID, it takes the latest one.
func (s *server) follow(ctx context.Context, id string) error {
	report := console.WaitReport{Out: s.app.Stdout, Began: time.Now()}
	shown := restarts.Request{ID: id, Patience: defaultWait}

	for lastRead := time.Now(); ctx.Err() == nil; timers.Sleep(ctx, stepEvery) {
		q, err := s.load(ctx)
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

		switch c := q.Condition(); {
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

func (s *server) load(ctx context.Context) (restarts.Request, error) {
	if err := s.refresh(ctx); err != nil {
		return restarts.Request{}, err
	}
	return s.store().Load(ctx)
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
