package scrub

import (
	"context"

	"kineshim/internal/damage"
)

// ScrubDatabase scrubs one database, which is quick enough to repeat often.
func (s *Scrubber) ScrubDatabase(ctx context.Context, name string) damage.Report {
	return s.newRun(damage.Request{}).complete(ctx, func(r *run, ctx context.Context) {
		for _, db := range r.databases {
			if db.Name == name {
				r.checkDatabase(ctx, db)
			}
		}
	})
}
