package restartcmd

import (
	"context"
	"errors"
	"os"
	"time"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/internal/health"
	"kineshim/internal/timers"
	"kineshim/restarts"
	"kineshim/status/hostreport"
)

const (
	stepEvery = time.Second
	// retryFor outlasts a restart of kineshim. After that, it is the timer's turn.
	retryFor = 3 * time.Minute
	// validFor allows for one run that fails.
	validFor = 10 * time.Minute
)

// runScheduled takes steps for as long as a rolling restart is in progress.
func runScheduled(ctx context.Context, a *command.App) error {
	s := &server{app: a, root: "/", bootID: os.Getenv("BOOT_ID")}
	defer s.close()
	if s.bootID == "" { // the unit also ensures that only one job runs
		return errors.New("--scheduled is for systemd: run sudo systemctl start " + health.RestartUnit)
	}

	job := restarts.Job{StateFile: restarts.StateFile, Backup: restarts.RebootBackup{Run: s.backUpOptedIn}}
	defer job.Backup.Stop()

	for lastSuccess := time.Now(); ctx.Err() == nil; timers.Sleep(ctx, stepEvery) {
		switch active, err := s.step(ctx, &job); {
		case err == nil && active:
			lastSuccess = time.Now()
		case err == nil, time.Since(lastSuccess) > retryFor:
			return err
		}
	}
	return nil
}

func (s *server) step(ctx context.Context, job *restarts.Job) (active bool, _ error) {
	if err := s.refresh(ctx); err != nil {
		return false, err
	}

	conn := s.node.Conn
	result, err := job.Step(ctx, s.store().KV, s)

	ctx, cancel := context.WithTimeout(ctx, s.app.Timeout)
	defer cancel()
	return result.Active, errors.Join(err, hostreport.Submit(ctx, conn, validFor, result.Conditions...))
}
