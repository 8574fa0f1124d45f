package scrub

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"kineshim/internal/damage"
)

// firstUserOID is PostgreSQL's FirstNormalObjectId. The catalogs have lower ones.
const firstUserOID = 16384

// RestsOnQuery reports whether a scrub's finding comes from a login or a statement, which marks in
// the catalogs' indexes can make fail. The other findings come from reading files.
func RestsOnQuery(f damage.Finding) bool {
	return f.Evidence == byServer || strings.HasPrefix(f.Evidence, byCatalog) || strings.HasPrefix(f.Evidence, byQuery)
}

// ErrUnsettled means that a catalog kept changing, so that some of its marks may have been missed.
var ErrUnsettled = errors.New("some pages are too new to compare")

// MarkedCatalogIndexes returns the files of the catalogs' indexes in a database that mark a live row as
// dead. The shared catalogs count as part of postgres. It leaves any other fault in their files to Scrub.
// With ErrUnsettled, it returns the files that it has found.
//
// WAL doesn't order the marks, so a row that was deleted during the checkpoint can add a healthy
// index to the list. That justifies a rebuild, but never a verdict.
func (s *Scrubber) MarkedCatalogIndexes(ctx context.Context, name string) (files []string, err error) {
	report := s.newRun(damage.Request{}).complete(ctx, func(r *run, ctx context.Context) {
		r.files.Cached, r.files.ListMarks = true, true
		for _, db := range r.databases {
			if db.Name == name {
				files, err = r.openDatabase(ctx, db).markedIndexes(ctx)
			}
		}
	})

	if failure := reportError(report); failure != nil {
		return nil, failure
	}
	return files, err
}

func (c *databaseCheck) markedIndexes(ctx context.Context) ([]string, error) {
	var files []string
	var unsettled error
	for _, t := range c.tables {
		if t.main().OID >= firstUserOID {
			continue
		}

		got, err := c.readSettled(ctx, t)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", t.main().Title, err)
		}
		if got.Skipped {
			unsettled = fmt.Errorf("%s: %w", t.main().Title, ErrUnsettled)
		}
		files = append(files, got.Marked...)
	}
	return files, unsettled
}

// readSettled reads a table again after a checkpoint, if some of its pages were too new to compare.
func (c *databaseCheck) readSettled(ctx context.Context, t table) (reading, error) {
	got, err := c.read(ctx, t)
	if err != nil || !got.Skipped {
		return got, err
	}
	if err := c.checkpoint(ctx); err != nil {
		return reading{}, err
	}
	return c.read(ctx, t)
}
