package state

import (
	"context"
	"errors"
	"time"

	"kineshim/failover/postgres"
)

// maxFailedPromotions is how many may fail in a row before the catalogs are suspected. If that is wrong, it
// costs one more restart.
const maxFailedPromotions = 3

// PromotionEnded takes the result of an attempt.
func (p *Primary) PromotionEnded(err error, now time.Time) {
	p.Promoting = false
	switch {
	case err == nil:
		p.Catalogs.Plan(now)
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled): // as in a long replay
	case errors.Is(err, postgres.ErrUnknownOutcome):
		p.failedPromotions++
	}
}

func (p *Primary) noteExit(requested bool) {
	switch {
	case !p.Catalogs.passedAt.IsZero():
		p.failedPromotions = 0
	case p.Catalogs.awaited() && (!requested || !p.WritesFailingSince.IsZero()):
		p.failedPromotions++
	}
}

// PromotionsKeepFailing reports whether the next promotion should only repair the catalogs.
func (p *Primary) PromotionsKeepFailing() bool { return p.failedPromotions >= maxFailedPromotions }

// RepairEnded notes the end of such a promotion.
func (p *Primary) RepairEnded() { p.Promoting, p.failedPromotions = false, 0 }
