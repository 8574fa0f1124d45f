// Package descent finds out whether the live data descends from the end of a stored history. Servers
// that were rolled back to an image keep their lineage ID and use revisions again, so only the
// content can show that.
package descent

import (
	"context"

	"kineshim/backup/archive"
	"kineshim/backup/catalog"
	"kineshim/backup/journal"
	"kineshim/kineshim/snapshot"
)

// Result is what the evidence shows.
type Result int

const (
	// Unknown means that the evidence is compacted, or lost.
	Unknown Result = iota
	Descends
	Diverges
)

// maxRevisions limits the comparison of changes. Beyond it, comparing the keys is no slower.
const maxRevisions = 10_000

// Live is the datastore; see export.Reader.
type Live interface {
	journal.Source
	Snapshot() (_ *snapshot.Content, release func(), _ error)
}

// Check is one comparison.
type Check struct {
	Archive *archive.Archive
	History catalog.History
	// Stored has at least the history's last objects.
	Stored catalog.Catalog
	// Live must have reached End. Journal may have changes that it has compacted.
	Live    Live
	Journal *journal.Journal
	// End is the history's last revision. Up to Proven, which may be 0, it is known to match.
	Proven, End int64
}

// Run compares the changes since Proven. If it doesn't have them all, it also restores the history's
// end, and compares the keys. After an error, the result is Unknown.
func (c Check) Run(ctx context.Context) (Result, error) {
	after := max(c.Proven, c.End-maxRevisions)
	recent, all, err := c.compareChanges(ctx, after)
	if err != nil || recent == Diverges || recent == Descends && all && after == c.Proven {
		return recent, err
	}
	byKeys, err := c.compareKeys(ctx)
	if recent == Descends && byKeys == Unknown && ctx.Err() == nil {
		return Descends, nil // a lack of temporary space, say, must not stop the backup
	}
	return byKeys, err
}
