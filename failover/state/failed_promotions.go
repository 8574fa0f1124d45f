package state

import (
	"context"
	"errors"
	"time"

	"kineshim/postgres"
)

const (
	// maxFailedPromotions is how many promotions may fail in a row before one runs only to repair the
	// catalogs. If their indexes aren't the cause, that costs one more restart.
	maxFailedPromotions = 3
	// promotionTrial is how long after a promotion a crash or hang counts as its failure. It includes
	// the first scrub after a start.
	promotionTrial = time.Minute
)

// PromotionEnded takes the result of an attempt.
func (s *State) PromotionEnded(err error, now time.Time) {
	s.Primary.Promoting = false

	switch {
	case err == nil && !s.Run.Up: // it has crashed at once
		s.Tenure.failedPromotions++
	case err == nil:
		s.Primary.Catalogs.promotedAt = now
		if s.Tenure.failedPromotions > 0 {
			s.Primary.SuspectCatalogs(now)
		}
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled): // as in a long replay
	case errors.Is(err, postgres.ErrUnknownOutcome):
		s.Tenure.failedPromotions++
	}
}

// countExit counts an exit of PostgreSQL as a failed promotion if marks in the catalogs may have
// caused it.
func (s *State) countExit(now time.Time) {
	repair := &s.Primary.Catalogs
	if repair.promotedAt.IsZero() {
		return
	}

	crashedOrHung := !s.Run.Stopping || !s.Primary.WritesFailingSince.IsZero()
	onTrial := now.Sub(repair.promotedAt) < promotionTrial

	switch {
	case !repair.passedAt.IsZero():
		s.Tenure.failedPromotions = 0
	case crashedOrHung && (onTrial || repair.pending()):
		s.Tenure.failedPromotions++
	}
}

// PromotionsKeepFailing reports whether the next promotion should only repair the catalogs.
func (s *State) PromotionsKeepFailing() bool { return s.Tenure.failedPromotions >= maxFailedPromotions }

// RepairEnded notes the end of such a promotion.
func (s *State) RepairEnded() { s.Primary.Promoting, s.Tenure.failedPromotions = false, 0 }
