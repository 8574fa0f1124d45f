package scrub

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"kineshim/internal/damage"
	"kineshim/internal/record"
	"kineshim/postgres/tablefiles"
	"kineshim/postgres/walsearch"
)

// unexplained drops the faults that intact files can have, because of a change since the checkpoint.
func (c *databaseCheck) unexplained(
	ctx context.Context, t table, faults []tablefiles.Fault,
) (left []tablefiles.Fault, err error) {
	redo := c.server.Redo
	if err := c.refresh(ctx); err != nil {
		return nil, err
	}

	for _, f := range faults {
		explained, err := c.explainedByWAL(ctx, t, f, redo)
		if err == nil && !explained {
			explained, err = c.explainedByDDL(ctx, t, f)
		}
		if err != nil {
			return nil, err
		}
		if !explained {
			left = append(left, f)
		}
	}
	return left, nil
}

// explainedByWAL reports whether a change in the WAL since the checkpoint can have caused a fault.
// redo is the position with which the fault was found.
func (c *databaseCheck) explainedByWAL(
	ctx context.Context, t table, f tablefiles.Fault, redo record.LSN,
) (bool, error) {
	isNew := !t.relation(f.File).Old

	switch f.Kind {
	case tablefiles.Unreadable, tablefiles.Reverted:
		return false, nil

	case tablefiles.Invalid:
		return false, c.ruleOutTorn(ctx, f, redo)

	case tablefiles.Lost:
		lost, err := c.files.StillLost(f)
		if err != nil || !lost {
			return true, err
		}

		// A truncation reaches the disk at once, before the pages that pointed beyond the new end. And
		// the pages of a new relation may be only in shared_buffers.
		change, err := c.changeOf(ctx, f.File)
		mayBeUnwritten := isNew && change == walsearch.Changed
		return change == walsearch.Truncated || mayBeUnwritten, err

	default:
		if !isNew {
			return false, nil
		}
		// A new index may have been incomplete at the checkpoint.
		return c.mayHaveChanged(ctx, f.File, redo)
	}
}

// mayHaveChanged reports whether the WAL since redo may have changed a relation. After a later
// checkpoint it always may have, because the search only begins there.
func (c *databaseCheck) mayHaveChanged(ctx context.Context, file string, redo record.LSN) (bool, error) {
	change, err := c.changeOf(ctx, file)
	return change != walsearch.Untouched || redo != c.server.Redo, err
}

// ruleOutTorn returns an error if a power cut may have torn an invalid page. Recovery restores such
// pages in memory only, and a standby can't write them before its primary's next checkpoint.
func (c *databaseCheck) ruleOutTorn(ctx context.Context, f tablefiles.Fault, redo record.LSN) error {
	if redo >= record.LSN(c.child.RecoveredTo.Load()) {
		return nil
	}

	changed, err := c.mayHaveChanged(ctx, f.File, redo)
	if err != nil || !changed {
		return err
	}
	return fmt.Errorf("can't tell damage from a torn write before the next restartpoint: %s", f.Error())
}

// changeOf returns what the WAL since the last checkpoint may have done to a relation.
func (c *databaseCheck) changeOf(ctx context.Context, file string) (walsearch.Change, error) {
	if c.wal == nil || c.walFrom != c.server.Redo {
		var files []string
		for _, rel := range slices.Concat(c.tables...) {
			files = append(files, rel.File)
		}
		wal := walsearch.WAL{
			Dir: filepath.Join(c.cfg.DataDir, "pg_wal"), SegmentBytes: c.server.SegmentBytes, Pause: c.files.Pause,
		}
		c.wal, c.walFrom = walsearch.New(wal, c.server.Redo, files), c.server.Redo
	}

	var end record.LSN
	err := c.control.query(ctx, walWrittenQuery, &end)
	if err == nil {
		err = c.wal.Extend(end)
	}
	return c.wal.Of(file), err
}

// explainedByDDL reports whether the relations behind a fault have been dropped or rewritten.
// PostgreSQL removes their files only once other sessions see that.
func (c *databaseCheck) explainedByDDL(ctx context.Context, t table, f tablefiles.Fault) (bool, error) {
	switch {
	case f.Kind == tablefiles.Invalid:
		return false, nil
	case t.unlisted():
		filesRemoved := c.files.Empty(f.File) && c.files.Empty(f.File+"_vm")
		return t.main().Layout == tablefiles.Heap && filesRemoved, nil
	}
	return c.altered(ctx, t)
}

// altered reports whether a table no longer has the same files. It lists the tables again only if
// the last list doesn't show that, since a migration may drop thousands.
func (c *databaseCheck) altered(ctx context.Context, t table) (bool, error) {
	if c.relisted != nil && !slices.ContainsFunc(c.relisted, t.sameFiles) {
		return true, nil
	}

	now, err := c.list(ctx)
	if damage.IsSymptom(err) { // damage in a catalog must not excuse its own fault
		return false, nil
	}
	c.relisted = now
	return !slices.ContainsFunc(now, t.sameFiles), err
}
