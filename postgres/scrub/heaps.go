package scrub

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"kineshim/internal/damage"
)

// ErrDamaged is the error of CheckHeaps for a table that has lost rows, or can't be read.
var ErrDamaged = errors.New("this node's copy is damaged")

// CheckHeaps checks the commit log and a database's tables before something else reads all their rows.
// They are named by their first files; nil means all. It ignores damage in their indexes.
func (s *Scrubber) CheckHeaps(ctx context.Context, name string, files []string) error {
	report := s.newRun(damage.Request{}).complete(ctx, func(r *run, ctx context.Context) {
		r.files.Cached = true
		r.checkCommitLog(ctx)
		for _, db := range r.databases {
			if db.Name == name && !r.commitLogDamaged() {
				r.openDatabase(ctx, db).checkHeaps(ctx, files)
			}
		}
	})
	return reportError(report)
}

func reportError(report damage.Report) error {
	if len(report.Found) > 0 {
		return fmt.Errorf("%w: %s", ErrDamaged, report.Found.Worst().What)
	}
	return cmp.Or(report.OwnErr, report.OthersErr)
}

func (c *databaseCheck) checkHeaps(ctx context.Context, files []string) {
	for _, t := range c.tables {
		if len(c.found) == 0 && (files == nil || slices.Contains(files, t.main().File)) {
			c.checkTable(ctx, t)
			c.found = c.found.Where(func(f damage.Finding) bool { return f.File == t.main().File || inCommitLog(f) })
		}
	}
}
