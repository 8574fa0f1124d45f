package settings

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"

	"kineshim/internal/fsutil"
	"kineshim/internal/fsutil/checkedjson"
)

// fileName matches the names of stored files. They come from another machine, and become paths.
var fileName = regexp.MustCompile(`^[a-z0-9_-]{1,64}\.secret$`)

func checkNames(sections map[string]section) error {
	for _, x := range sections {
		for name := range x.Files {
			if !fileName.MatchString(name) {
				return fmt.Errorf("invalid file name %q", name)
			}
		}
	}
	return nil
}

// Store is a running member's copy of the cluster settings. It is safe for concurrent use.
//
// The document contains everything, and is replaced atomically. The files beside it are copies for
// code that reads paths. They are written first, so a crash leaves only unused ones.
type Store struct {
	log     *slog.Logger
	current atomic.Pointer[Snapshot]
	writing sync.Mutex
}

// Open reads the settings in a member's directory. It never fails: a member starts without settings
// that it can't read, and gets them from a data node again.
func Open(memberDir, cluster string, log *slog.Logger) *Store {
	snap, err := Read(memberDir)
	if err != nil {
		log.Error("ignoring the stored cluster settings", "error", err)
	}
	if snap.doc.Cluster != cluster { // the directory was used for another cluster
		snap.doc = document{Cluster: cluster}
	}
	if err := snap.writeFiles(); err != nil {
		log.Error("can't restore the files of the cluster settings", "error", err)
	}
	s := &Store{log: log}
	s.current.Store(&snap)
	return s
}

// Snapshot returns the current settings. It doesn't block.
func (s *Store) Snapshot() Snapshot { return *s.current.Load() }

// merge stores those of the sections that are newer than this member's, and reports whether there
// were any.
func (s *Store) merge(sections map[string]section) (bool, error) {
	s.writing.Lock()
	defer s.writing.Unlock()
	newer := Snapshot{doc: document{Sections: sections}}.newerThan(s.Snapshot().versions())
	if len(newer) == 0 {
		return false, nil
	}
	err := s.save(newer)
	return err == nil, err
}

// commit stores the sections with new versions. now has the primary's generation and epoch.
func (s *Store) commit(sections map[string]section, now Version) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	versioned := map[string]section{}
	for name, x := range sections {
		if x.Replaces != nil && *x.Replaces != s.Snapshot().doc.Sections[name].Version {
			return fmt.Errorf("%s has changed meanwhile: run the command again", name)
		}
		x.Replaces = nil

		if x.Version = s.Snapshot().doc.Sections[name].Version; now.after(x.Version) {
			x.Version = now
		}
		x.Version.Counter++
		versioned[name] = x
	}
	return s.save(versioned)
}

func (s *Store) save(sections map[string]section) error {
	next := s.Snapshot().with(sections)
	b, err := json.MarshalIndent(next.doc, "", "  ")
	if err == nil {
		err = fsutil.MkdirAll(next.dir, 0o700)
	}
	if err == nil { // the directory itself must survive a power cut
		err = fsutil.SyncDir(filepath.Dir(next.dir))
	}
	if err == nil {
		err = next.writeFiles()
	}
	if err == nil {
		err = fsutil.Replace(filepath.Join(next.dir, documentName), checkedjson.Seal(b), 0o600, -1, -1, true)
	}
	if err != nil {
		return fmt.Errorf("store the cluster settings: %w", err)
	}
	s.current.Store(&next)
	for _, name := range slices.Sorted(maps.Keys(sections)) {
		v := sections[name].Version
		s.log.Info("stored cluster settings", "section", name, "set", next.Has(name), "epoch", v.Epoch, "counter", v.Counter)
	}
	return nil
}

// writeFiles writes the files that are missing or damaged.
func (s Snapshot) writeFiles() error {
	if err := checkNames(s.doc.Sections); err != nil {
		return err
	}
	for _, x := range s.doc.Sections {
		for name, content := range x.Files {
			path := filepath.Join(s.dir, name)
			if have, err := fsutil.ReadFile(path); err == nil && bytes.Equal(have, content) {
				continue
			}
			if err := fsutil.Replace(path, content, 0o600, -1, -1, false); err != nil {
				return err
			}
		}
	}
	return nil
}

// prune removes the files that no section names anymore.
func (s *Store) prune() {
	s.writing.Lock()
	defer s.writing.Unlock()
	snap := s.Snapshot()
	used := map[string][]byte{}
	for _, x := range snap.doc.Sections {
		maps.Copy(used, x.Files)
	}
	entries, err := os.ReadDir(snap.dir)
	for _, e := range entries {
		if _, ok := used[e.Name()]; !ok && fileName.MatchString(e.Name()) {
			err = errors.Join(err, os.Remove(filepath.Join(snap.dir, e.Name())))
		}
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.log.Warn("can't remove old secrets of the cluster settings", "error", err)
	}
}
