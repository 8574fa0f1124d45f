package state

import (
	"context"
	"errors"
	"time"

	"kineshim/failover/postgres"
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
func (p *Primary) PromotionEnded(err error, now time.Time) {
	p.Promoting = false

	switch {
	case err == nil:
		p.Catalogs.promotedAt = now
		if p.failedPromotions > 0 {
			p.SuspectCatalogs(now)
		}
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled): // as in a long replay
	case errors.Is(err, postgres.ErrUnknownOutcome):
		p.failedPromotions++
	}
}

// noteExit counts an exit of PostgreSQL as a failed promotion if marks in the catalogs may have caused it.
func (p *Primary) noteExit(requested bool, now time.Time) {
	repair := &p.Catalogs
	if repair.promotedAt.IsZero() {
		return
	}

	crashedOrHung := !requested || !p.WritesFailingSince.IsZero()
	onTrial := now.Sub(repair.promotedAt) < promotionTrial

	switch {
	case !repair.passedAt.IsZero():
		p.failedPromotions = 0
	case crashedOrHung && (onTrial || repair.pending()):
		p.failedPromotions++
	}
}

// PromotionsKeepFailing reports whether the next promotion should only repair the catalogs.
func (p *Primary) PromotionsKeepFailing() bool { return p.failedPromotions >= maxFailedPromotions }

// RepairEnded notes the end of such a promotion.
func (p *Primary) RepairEnded() { p.Promoting, p.failedPromotions = false, 0 }
