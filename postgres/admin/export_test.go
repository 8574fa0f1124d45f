package admin

import (
	"context"
	"time"
)

type WALLimit = walLimit

func (ad *Admin) AdjustWAL(ctx context.Context, l *WALLimit, now time.Time) error {
	return ad.adjustWAL(ctx, l, now)
}
