package rootjob

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"kineshim/internal/health"
)

// The unit's TimeoutStartSec would fail a run that never ends.
func TestCheckJob_GivesUpWithLastError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		job := CheckJob(func(context.Context, *Daemon) (health.Report, bool, error) { return nil, false, errFault })

		err := runnerDownFor(0, nil).Run(t.Context(), job)
		if took := time.Since(began); !errors.Is(err, errFault) || took != recheckFor {
			t.Errorf("Run() = %v after %v; want %v after %v", err, took, errFault, recheckFor)
		}
	})
}
