package restic

import (
	"context"
	"fmt"
	"time"

	"kineshim/backup/store"
)

const (
	// Every failed request to the destination is repeated until it is retryTime old.
	retryTime = 4 * time.Second
	// outageTimeout is how long a transfer that has begun waits for the destination. restic renews its
	// lock every 5 minutes, and gives it up after 22.5, so a backup couldn't wait much longer.
	outageTimeout = 15 * time.Minute

	firstRetryDelay, maxRetryDelay = time.Second, 10 * time.Second
)

// retry repeats a request to the destination, while restic waits for the response. restic's own
// retries last a minute in older versions, and can't distinguish an outage from a permanent error.
func (s *server) retry(ctx context.Context, request func() error) error {
	began := time.Now()
	err := request()
	failedAt := time.Now()

	for delay := firstRetryDelay; err != nil && !absent(err); delay = min(2*delay, maxRetryDelay) {
		if ctx.Err() != nil {
			return err
		}

		if time.Since(began)+delay > retryTime {
			worthWaiting := s.reached.Load() || s.repository.options.Patient
			if s.job.failFast || !worthWaiting || store.IsPermanent(err) {
				return err
			}
			if time.Since(failedAt) > outageTimeout {
				return fmt.Errorf("the destination has been failing for %.0f minutes: %w", outageTimeout.Minutes(), err)
			}
			if report := s.repository.options.Outage; report != nil && !s.inOutage.Swap(true) {
				report(err)
			}
		}

		if err := sleep(ctx, delay); err != nil {
			return err
		}
		err = request()
	}

	s.reached.Store(true)
	s.inOutage.Store(false)
	return err
}
