package timelines

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"kineshim/internal/fsutil"
	"kineshim/internal/record"
	"kineshim/postgres"
	"kineshim/postgres/statedir"
)

const (
	// KeepTails is how many diverged tails are kept, newest first.
	KeepTails = 3
	// maxTailBytes limits one of them.
	maxTailBytes = 1 << 30
)

// TailInfo is about.json beside the copied WAL files.
type TailInfo struct {
	At       time.Time  `json:"at"`
	SystemID uint64     `json:"systemID,string"`
	Timeline uint32     `json:"timeline"`
	ForkLSN  record.LSN `json:"forkLSN"`
	Files    []string   `json:"files"`
	// Truncated: there was more than maxTailBytes.
	Truncated bool `json:"truncated,omitempty"`
}

// KeepDiverged copies the WAL that only this node has, from the fork point on, to
// StateDir/diverged/<time>, where pg_waldump can read it. It was never acknowledged, unless the
// peer was promoted by force; then this is the only copy. After an error the partial copy is
// removed, so that retries don't fill the disk.
func (s *Store) KeepDiverged(d postgres.DataState, peer Peer) error {
	if d.Timeline == peer.Timeline && !d.MayHaveBegunTimeline() { // all of it came from the peer
		return nil
	}
	own, err := s.History(d.Timeline)
	if err != nil {
		return fmt.Errorf("keep diverged WAL: %w", err)
	}
	info := TailInfo{At: time.Now().UTC(), SystemID: d.SystemID, Timeline: d.Timeline, ForkLSN: ForkPoint(own, peer)}
	dir := s.TailDir(info.At)
	if err := s.writeTail(dir, own, d, &info); err != nil {
		return errors.Join(fmt.Errorf("keep diverged WAL: %w", err), os.RemoveAll(dir))
	}
	s.log.Info("diverged WAL kept", "dir", dir, "fork", info.ForkLSN, "files", len(info.Files))
	return PruneTails(dir)
}

// TailDir is the directory for WAL saved at the given time.
func (s *Store) TailDir(at time.Time) string {
	return filepath.Join(s.cfg.StateDir, "diverged", at.UTC().Format("20060102T150405.000"))
}

func (s *Store) writeTail(dir string, own []Span, d postgres.DataState, info *TailInfo) error {
	if err := fsutil.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if err := s.copyTail(dir, own, d.WALSegmentBytes, info); err != nil {
		return err
	}
	b, err := json.MarshalIndent(info, "", "  ")
	if err != nil {
		return err
	}
	return s.dir.WriteDurably(filepath.Join(dir, "about.json"), append(b, '\n'))
}

// copyTail copies the WAL files of this node's timelines from the fork on. It leaves out recycled
// ones, which still hold old contents.
func (s *Store) copyTail(dir string, own []Span, segment uint64, info *TailInfo) error {
	wal := s.dir.WALDir()
	files, err := os.ReadDir(wal) // sorted, so by timeline and then by position
	if err != nil {
		return err
	}
	var copied uint64
	for _, f := range files {
		timeline, at, ok := parseWALName(f.Name(), segment)
		path := filepath.Join(wal, f.Name())
		if !ok || !inTail(own, info.ForkLSN, timeline, at, segment) || !holdsWAL(path, at) {
			continue
		}
		if copied += segment; copied > maxTailBytes {
			info.Truncated = true
			return nil
		}
		if err := statedir.CopyFile(filepath.Join(dir, f.Name()), path); err != nil {
			return err
		}
		info.Files = append(info.Files, f.Name())
	}
	return nil
}

// inTail reports whether a WAL file that begins at the given position has something that was
// written on the timeline, by this node's history, and after the fork.
func inTail(own []Span, fork record.LSN, timeline uint32, at, segment uint64) bool {
	var began record.LSN
	for _, o := range own {
		if o.Timeline == timeline {
			return o.End > fork && at < uint64(o.End) && at+segment > uint64(max(began, fork))
		}
		began = o.End
	}
	return false
}

// WALName returns the name of the WAL file that contains a position.
func WALName(timeline uint32, at record.LSN, segment uint64) string {
	return fmt.Sprintf("%08X%08X%08X", timeline, uint64(at)>>32, uint64(uint32(at))/segment)
}

// parseWALName returns the timeline in a WAL file's name, and the position at which the file
// begins.
func parseWALName(name string, segment uint64) (timeline uint32, at uint64, ok bool) {
	var high, low uint32
	if len(name) != 24 {
		return 0, 0, false
	}
	if n, err := fmt.Sscanf(name, "%08X%08X%08X", &timeline, &high, &low); n != 3 || err != nil {
		return 0, 0, false
	}
	return timeline, uint64(high)<<32 + uint64(low)*segment, true
}

// holdsWAL reports whether the file's first page belongs at the given address.
func holdsWAL(path string, address uint64) bool {
	found, err := firstPageAddress(path)
	return err == nil && found == address
}

// firstPageAddress reads a WAL file's first page header (XLogPageHeaderData). It has the address
// after a magic number, flags and the timeline, in the machine's byte order.
func firstPageAddress(path string) (uint64, error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	var header [16]byte
	if _, err := io.ReadFull(f, header[:]); err != nil {
		return 0, fmt.Errorf("read %s: %w", path, err)
	}
	return binary.NativeEndian.Uint64(header[8:]), nil
}

// PruneTails removes all but the newest tails. Their names sort by time, but the clock may have
// gone back since. So the one just written is kept regardless of its name.
func PruneTails(written string) error {
	dir := filepath.Dir(written)
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	var others []string
	for _, e := range entries {
		if e.IsDir() && e.Name() != filepath.Base(written) {
			others = append(others, e.Name())
		}
	}
	slices.Sort(others)
	for len(others) >= KeepTails {
		if err := os.RemoveAll(filepath.Join(dir, others[0])); err != nil {
			return err
		}
		others = others[1:]
	}
	return nil
}
