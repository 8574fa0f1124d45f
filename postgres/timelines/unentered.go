package timelines

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"

	"kineshim/internal/fsutil"
	"kineshim/postgres"
)

// RemoveUnentered deletes the history files of later timelines than any that the stopped data directory
// has entered. A walreceiver fetches them even if it can't follow, and the next recovery would aim at
// the newest: it would skip the WAL that only this node has, or fail.
//
// It also deletes a timeline's first WAL file if that ends before the switch point. A walreceiver streams
// that file from its beginning, and recovery prefers it to the parent timeline's complete one.
func (s *Store) RemoveUnentered(d postgres.DataState) error {
	files, err := os.ReadDir(s.dir.WALDir())
	if err != nil {
		return err
	}

	entered := d.Timeline
	for _, f := range files {
		timeline, _, ok := parseWALName(f.Name(), d.WALSegmentBytes)
		if !ok || timeline <= d.Timeline || strings.HasSuffix(f.Name(), retiredSuffix) {
			continue
		}

		if !s.endsBeforeSwitch(f.Name(), timeline, d.WALSegmentBytes) {
			entered = max(entered, timeline)
		} else if err := fsutil.Remove(filepath.Join(s.dir.WALDir(), f.Name())); err != nil {
			return err
		}
	}

	for _, f := range files {
		timeline, err := TimelineOfFile(f.Name())
		if err != nil || timeline <= entered || !strings.HasSuffix(f.Name(), ".history") {
			continue
		}
		if err := fsutil.Remove(filepath.Join(s.dir.WALDir(), f.Name())); err != nil {
			return err
		}
	}
	return nil
}

// endsBeforeSwitch reports whether a WAL file has nothing but an incomplete copy of its parent timeline's.
// It is false if that can't be determined, so the file stays, and PostgreSQL reports any damage.
func (s *Store) endsBeforeSwitch(name string, timeline uint32, segmentBytes uint64) bool {
	parent, at, err := s.SwitchPoint(timeline)
	if err != nil || name != WALName(timeline, at, segmentBytes) {
		return false
	}

	received, err := os.ReadFile(filepath.Join(s.dir.WALDir(), name))
	if err != nil {
		return false
	}
	original, err := os.ReadFile(filepath.Join(s.dir.WALDir(), WALName(parent, at, segmentBytes)))
	if err != nil || uint64(len(original)) != segmentBytes {
		return false
	}

	const unwritten = "\x00"
	received = bytes.TrimRight(received, unwritten)
	shared := bytes.TrimRight(original[:uint64(at)%segmentBytes], unwritten)
	return len(received) < len(shared) && bytes.HasPrefix(shared, received)
}
