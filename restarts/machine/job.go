package machine

import (
	"context"
	"errors"
	"os"
	"time"

	"kineshim/internal/health/healthcode"
	"kineshim/internal/rootjob"
	"kineshim/restarts"
)

const (
	// StepEvery is the pause between two steps of a rolling restart.
	StepEvery = time.Second
	// retryFor outlasts a restart of kineshim. After that, it is the timer's turn.
	retryFor = 3 * time.Minute
	// validFor allows for one run that fails.
	validFor = 10 * time.Minute
)

// Job takes steps for as long as a rolling restart is in progress. The job sets the server's Daemon.
func (s *Server) Job() (rootjob.Job, error) {
	s.bootID = os.Getenv("BOOT_ID")
	if s.bootID == "" { // the unit also ensures that only one job runs
		return rootjob.Job{}, errors.New("--scheduled is for systemd: run sudo systemctl start " + healthcode.RestartUnit)
	}

	job := &restarts.Job{StateFile: restarts.StateFile, Backup: restarts.RebootBackup{Run: s.backUpOptedIn}}
	step := func(ctx context.Context, d *rootjob.Daemon) (bool, error) {
		if s.Daemon == nil { // later, a backup may be reading the field
			s.Daemon = d
		}
		if err := d.Refresh(ctx); err != nil {
			return false, err
		}

		result, err := job.Step(ctx, d.KV(), s)
		return result.Active, errors.Join(err, d.Submit(ctx, validFor, result.Conditions...))
	}
	return rootjob.Job{Step: step, Every: StepEvery, RetryFor: retryFor, Stop: job.Backup.Stop}, nil
}
