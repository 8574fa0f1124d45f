package machine

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/process/service"
	"kineshim/internal/timers"
	"kineshim/restarts"
	"kineshim/status/checks"
)

// settleFor is how long a new request waits for health, as just after a restart of the witness.
const settleFor = 30 * time.Second

// RequireJob fails unless this process could start this server's job.
func RequireJob(ctx context.Context) error {
	if os.Geteuid() != 0 {
		return errors.New("this command needs root: run it with sudo")
	}
	if !service.UnitKnown(ctx, healthcode.RestartUnit) {
		return fmt.Errorf("systemd has no %s.service: install the package, or restart each server yourself, "+
			"with shimctl wait before each", healthcode.RestartUnit)
	}
	return nil
}

// NewRequest returns an operator's request for the servers as they are now.
func (s *Server) NewRequest(ctx context.Context, operator string, action restarts.Action,
	patience time.Duration) (restarts.Request, error) {
	view, err := s.View(ctx)
	return restarts.NewRequest(rand.Text(), operator, action, patience, view), err
}

// RequireReady spares the operator a request that could only wait. Each server checks again for itself.
// If it waits for health, it says so on out.
func (s *Server) RequireReady(ctx context.Context, q restarts.Request, dryRun bool, out io.Writer) error {
	if err := s.Store().RequireIdle(ctx); err != nil {
		return err
	}
	if err := s.RequireQuiet(ctx); err != nil {
		return err
	}
	if err := s.RequireStartable(ctx, q.Turns[0].Action); err != nil {
		return err
	}
	if err := s.RequireUninhibited(ctx, q.Turns[0].Action); err != nil {
		return err
	}
	return s.awaitHealthy(ctx, q, dryRun, out)
}

// awaitHealthy leaves the reasons to its error, because they can be long. A dry run doesn't wait
// for the end of a lasting fault.
func (s *Server) awaitHealthy(ctx context.Context, q restarts.Request, dryRun bool, out io.Writer) error {
	began := time.Now()
	err := s.RequireHealthy(ctx, q.Ignores)
	if err == nil {
		return nil
	}
	if dryRun && slices.ContainsFunc(checks.Report(s.Status), isLastingFault) {
		return err
	}

	fmt.Fprintf(out, "Waiting up to %v for the cluster to become healthy.\n", settleFor)
	for err != nil && time.Since(began) <= settleFor && timers.Sleep(ctx, StepEvery) {
		err = s.RequireHealthy(ctx, q.Ignores)
	}
	return err
}

func isLastingFault(c health.Condition) bool {
	return c.Fails() && c.Impact.Rank() >= health.NotArmed.Rank() && c.Age > settleFor
}

// LoadRequest returns the latest request. It reconnects if necessary.
func (s *Server) LoadRequest(ctx context.Context) (restarts.Request, error) {
	if err := s.Refresh(ctx); err != nil {
		return restarts.Request{}, err
	}
	return s.Store().Load(ctx)
}
