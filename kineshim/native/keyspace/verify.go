package keyspace

import (
	"context"

	"kineshim/internal/damage"
	"kineshim/kineshim/kinetable"
)

// Verify compares the index, up to its head, with the digest of the table that it was read from. It
// accepts anything if the table has none.
func (k *Keyspace) Verify(d kinetable.Digest) error {
	switch gap := k.completeAfter.Load(); {
	case !d.Known:
		return nil
	case gap > d.CompleteAfter:
		return damage.Mismatch("rows are missing before row %d", gap+1)
	case k.Index.Digest() != d.Keys:
		return damage.Mismatch("the keys and users don't match their digest")
	}
	return nil
}

// HistoryPage is the table's HistoryPage, but fails if a row is missing that isn't compacted.
// Otherwise a lost page would silently drop events from watches and backups.
func (k *Keyspace) HistoryPage(
	ctx context.Context, table HistoryReader, afterID, uptoID int64, p kinetable.Page,
) (rows []kinetable.HistoryRow, more bool, compacted int64, err error) {
	if rows, more, compacted, err = table.HistoryPage(ctx, afterID, uptoID, p); err != nil {
		return nil, false, 0, err
	}
	seen := max(afterID, k.completeAfter.Load(), k.CompactedRow(max(compacted, k.Compacted())))
	for _, r := range rows {
		if r.ID > seen+1 {
			return nil, false, 0, &kinetable.MissingError{ID: seen + 1}
		}
		seen = max(seen, r.ID)
	}
	if !more && seen < uptoID {
		return nil, false, 0, &kinetable.MissingError{ID: seen + 1}
	}
	return rows, more, compacted, nil
}
