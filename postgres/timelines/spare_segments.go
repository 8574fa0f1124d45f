package timelines

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"kineshim/internal/fsutil"
	"kineshim/internal/record"
)

// A spare segment is a file that PostgreSQL has recycled or preallocated, and not written yet. A
// promotion renames or deletes each, with up to three fsyncs, while clients wait. It ignores a
// retired one, which is named as segment 0. WAL begins in segment 1, so recovery never reads such a
// file, and any checkpoint or restartpoint recycles it. Both names are valid after a power cut.
const (
	// retiredSuffix follows the timeline's digits, which only make the name unique.
	retiredSuffix = "0000000000000000"
	// KeepRetired is as many as a promotion keeps. pg_rewind copies them all to the former primary.
	KeepRetired = 10
)

// Spare is a WAL file without WAL.
type Spare struct {
	path     string
	timeline uint32
	number   uint64
}

// Spares returns the segments that are spare at the moment, up to the given timeline. The WAL reaches
// at least to end, and further while a standby replays what it had before its start. So each file's
// header is checked too.
func (s *Store) Spares(timeline uint32, end record.LSN, segmentBytes uint64) ([]Spare, error) {
	files, err := os.ReadDir(s.dir.WALDir())
	if err != nil {
		return nil, err
	}
	var spares []Spare
	last := uint64(end) / segmentBytes
	for _, f := range files {
		fileTimeline, at, ok := parseWALName(f.Name(), segmentBytes)
		if !ok || at <= uint64(end) {
			continue
		}
		path := filepath.Join(s.dir.WALDir(), f.Name())
		address, err := firstPageAddress(path)
		switch {
		case errors.Is(err, fs.ErrNotExist): // trimmed or retired meanwhile
		case err != nil:
			return nil, err
		case address >= at:
			last = max(last, at/segmentBytes)
		case fileTimeline <= timeline:
			spares = append(spares, Spare{path: path, timeline: fileTimeline, number: at / segmentBytes})
		}
	}
	return slices.DeleteFunc(spares, func(spare Spare) bool { return spare.number <= last }), nil
}

// Retire leaves the file to the next checkpoint. It needs no fsync.
func (s Spare) Retire() error {
	err := fsutil.Rename(s.path, fmt.Sprintf("%08X%s", uint32(s.number), retiredSuffix))
	if errors.Is(err, fs.ErrNotExist) { // trimmed meanwhile
		return nil
	}
	return err
}

// PruneRetired deletes all but KeepRetired of the retired segments. A checkpoint may be running.
func (s *Store) PruneRetired() error {
	files, err := os.ReadDir(s.dir.WALDir())
	if err != nil {
		return err
	}
	files = slices.DeleteFunc(files, func(f fs.DirEntry) bool { return !strings.HasSuffix(f.Name(), retiredSuffix) })
	for _, f := range files[min(len(files), KeepRetired):] {
		err := fsutil.Remove(filepath.Join(s.dir.WALDir(), f.Name()))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
