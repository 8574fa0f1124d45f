// Package split stores that a member has met a history of the cluster record that contradicts its own.
//
// The file is in the member's data directory, not beside the Raft log, so that it outlasts the new
// identity and log with which an operator ends the split.
package split

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"kineshim/internal/fsutil"
	"kineshim/internal/fsutil/checkedjson"
)

const file = "split.json"

// Pair has the server IDs of two voters with contradicting histories.
type Pair struct {
	Own   string `json:"own"`
	Other string `json:"other"`
}

// contents is the file format.
type contents struct {
	Pairs []Pair `json:"pairs"`
}

// Store is safe for concurrent use. Its queries never wait for the disk.
type Store struct {
	path string
	// pairs is nil if there was no split. The slice is replaced, never modified.
	pairs atomic.Pointer[[]Pair]

	mu sync.Mutex // guards the file, unsaved, and changes of pairs
	// unsaved is true if the last write has failed.
	unsaved bool
}

// Open reads the file in dir. The store is usable even if that fails: a file that exists still shows
// that there was a split, and the voters find each other's contradictions again.
func Open(dir string) (*Store, error) {
	s := &Store{path: filepath.Join(dir, file)}
	b, err := fsutil.ReadFile(s.path)
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}

	var stored contents
	if err == nil {
		err = checkedjson.Unmarshal(b, &stored)
	}
	s.pairs.Store(&stored.Pairs)

	if err != nil {
		return s, fmt.Errorf("read %s: %w", s.path, err)
	}
	return s, nil
}

// Any reports whether there was a split since the last Clear.
func (s *Store) Any() bool { return s.pairs.Load() != nil }

// Has reports whether the pair was added.
func (s *Store) Has(p Pair) bool {
	pairs := s.pairs.Load()
	return pairs != nil && slices.Contains(*pairs, p)
}

// Add adds the pair, and reports whether it is new. If the write fails, the pair still counts in this
// process, and the next Add retries.
func (s *Store) Add(p Pair) (added bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	var pairs []Pair
	if old := s.pairs.Load(); old != nil {
		pairs = *old
	}
	if added = !slices.Contains(pairs, p); added {
		pairs = append(slices.Clip(pairs), p)
		s.pairs.Store(&pairs)
	}

	if added || s.unsaved {
		err = s.write(contents{pairs})
		s.unsaved = err != nil
	}
	return added, err
}

func (s *Store) write(c contents) error {
	b, err := json.Marshal(c)
	if err == nil {
		err = fsutil.WriteDurably(s.path, append(checkedjson.Seal(b), '\n'), 0o600)
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", s.path, err)
	}
	return nil
}

// Clear forgets all splits.
func (s *Store) Clear() error {
	s.mu.Lock()
	defer s.mu.Unlock()

	if err := fsutil.Remove(s.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	s.pairs.Store(nil)
	s.unsaved = false
	return nil
}
