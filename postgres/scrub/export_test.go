package scrub

import (
	"context"
	"slices"
	"sync"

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

var ErrInconclusive = errInconclusive

// ScrubTable scrubs the table in a file. It calls between once, after the first reading's last page
// and before the second reading's first.
func (s *Scrubber) ScrubTable(ctx context.Context, file string, known damage.Verdict, between func()) damage.Report {
	return s.newRun(damage.Request{Known: known}).complete(ctx, func(r *run, ctx context.Context) {
		inFile := damage.Finding{File: file}
		db := r.databases[slices.IndexFunc(r.databases, func(db database) bool { return db.has(inFile) })]
		c := r.openDatabase(ctx, db)

		// Each query reports progress, including the one that follows the second reading's checkpoint.
		firstRedo, once := r.server.Redo, sync.OnceFunc(between)
		r.progress = func(string, uint64, uint64) {
			if r.server.Redo != firstRedo {
				once()
			}
		}
		c.checkTable(ctx, c.tables[slices.IndexFunc(c.tables, func(t table) bool { return t.main().File == file })])
	})
}

// ScrubCommitLog calls before between the scrub's checkpoint and its check of the commit log.
func (s *Scrubber) ScrubCommitLog(ctx context.Context, before func()) damage.Report {
	return s.newRun(damage.Request{}).complete(ctx, func(r *run, ctx context.Context) {
		before()
		r.checkCommitLog(ctx)
	})
}
