package timelines

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"

	"kineshim/internal/fsutil"
	"kineshim/internal/record"
)

// trimmedSuffix marks a spare segment that is about to be deleted. PostgreSQL ignores such a file.
const trimmedSuffix = ".trimmed"

// TrimSpares deletes the spare segments beyond the first keepBytes, and returns the bytes freed and
// left. PostgreSQL never deletes one before it has filled it, whatever max_wal_size is. It may be
// running in any role; its WAL reaches at least to end.
func (s *Store) TrimSpares(end record.LSN, segmentBytes, keepBytes int64) (freed, left int64, err error) {
	spares, err := s.Spares(math.MaxUint32, end, uint64(segmentBytes))
	if err != nil {
		return 0, 0, err
	}
	left = int64(len(spares)) * segmentBytes
	keep := int(max(keepBytes/segmentBytes, 1))
	if len(spares) <= keep {
		return 0, left, nil
	}

	// PostgreSQL writes a timeline's segments in order. While the last one that stays is unwritten, so
	// are all later ones.
	lastKept := spares[keep-1]
	unreached := func() bool {
		address, err := firstPageAddress(lastKept.path)
		return err == nil && address < lastKept.number*uint64(segmentBytes)
	}

	for _, spare := range slices.Backward(spares[keep:]) {
		if spare.timeline != lastKept.timeline {
			continue
		}
		if removed, err := spare.removeIf(unreached); err != nil || !removed {
			return freed, left - freed, err
		}
		freed += segmentBytes
	}
	return freed, left - freed, nil
}

// removeIf must never delete a file that PostgreSQL has begun to write. That could happen if this
// process were frozen between a check and the deletion. So it checks again after a rename, from which
// on PostgreSQL would create a new file. If it has both written the old file and created a new one,
// this server's WAL has a gap, as after a disk fault, and both files stay.
func (s Spare) removeIf(unreached func() bool) (removed bool, err error) {
	if !unreached() {
		return false, nil
	}
	trimmed := s.path + trimmedSuffix
	if err := fsutil.Rename(s.path, filepath.Base(trimmed)); err != nil {
		return false, err
	}

	if unreached() {
		return true, fsutil.Remove(trimmed)
	}

	// Unlike a rename, a link doesn't replace such a new file.
	if err := os.Link(trimmed, s.path); err != nil {
		return false, fmt.Errorf("restore a WAL file that PostgreSQL may have reached: %w", err)
	}
	if err := fsutil.SyncDir(filepath.Dir(s.path)); err != nil {
		return false, err
	}
	return false, fsutil.Remove(trimmed)
}
