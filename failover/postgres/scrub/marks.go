package scrub

import (
	"context"
	"fmt"
	"strings"

	"kineshim/internal/damage"
)

// firstUserOID is PostgreSQL's FirstNormalObjectId. The catalogs have lower ones.
const firstUserOID = 16384

// RestsOnQuery reports whether a scrub's finding comes from a login or a statement, which marks in the
// catalogs' indexes can make fail. The other findings come from reading files.
func RestsOnQuery(f damage.Finding) bool {
	return f.Evidence == byServer || strings.HasPrefix(f.Evidence, byCatalog) || strings.HasPrefix(f.Evidence, byQuery)
}

// MarkedCatalogIndexes returns the files of the catalogs' indexes in a database that mark a live row as
// dead. The shared catalogs count as part of postgres. It leaves any other fault in their files to Scrub.
func (s *Scrubber) MarkedCatalogIndexes(ctx context.Context, name string) (files []string, err error) {
	r := s.newRun(damage.Request{})
	r.reuseCheckpoint = true
	report := r.complete(ctx, func(r *run, ctx context.Context) {
		r.files.Cached, r.files.ListMarks = true, true
		for _, db := range r.databases {
			if db.Name == name {
				files = r.openDatabase(ctx, db).markedIndexes(ctx)
			}
		}
	})
	return files, reportError(report)
}

func (c *databaseCheck) markedIndexes(ctx context.Context) (files []string) {
	for _, t := range c.tables {
		if t[0].OID >= firstUserOID {
			continue
		}
		got, err := c.readSettled(ctx, t)
		if err != nil {
			c.unverified(c.db.scope(), fmt.Errorf("%s: %w", t[0].Title, err))
			return nil
		}
		files = append(files, got.Marked...)
	}
	return files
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
