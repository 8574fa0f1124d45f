package storage

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"sync/atomic"

	"kineshim/internal/fsutil"
	"kineshim/internal/fsutil/checkedjson"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// Snapshots is hashicorp/raft's snapshot store without the damaged snapshots. That store has a
// checksum of each snapshot's content, but none of its index, term and voters in meta.json.
type Snapshots struct {
	*raft.FileSnapshotStore
	// Dir has a directory for each snapshot.
	Dir string
	// Initial is the index of the newest intact snapshot at the start; 0 if there was none.
	Initial uint64
	// newest is the ID of the snapshot that the next start needs; nil if there is none.
	newest atomic.Pointer[string]
}

// OpenSnapshots opens the snapshots of the voter in dir, and keeps that many.
func OpenSnapshots(dir string, keep int, log hclog.Logger) (*Snapshots, error) {
	files, err := raft.NewFileSnapshotStoreWithLogger(dir, keep, log)
	if err != nil {
		return nil, err
	}
	s := &Snapshots{FileSnapshotStore: files, Dir: filepath.Join(dir, "snapshots")}
	all, err := s.List()
	if len(all) > 0 {
		s.Initial = all[0].Index
		s.adopt(all[0].ID)
	}
	return s, err
}

func (s *Snapshots) metaPath(id string) string { return filepath.Join(s.Dir, id, "meta.json") }

func (s *Snapshots) adopt(id string) {
	checkedjson.SealFile(s.metaPath(id))
	s.newest.Store(&id)
}

// List returns the intact snapshots, newest first.
func (s *Snapshots) List() ([]*raft.SnapshotMeta, error) {
	all, err := s.FileSnapshotStore.List()
	return slices.DeleteFunc(all, func(m *raft.SnapshotMeta) bool { return s.verify(m.ID) != nil }), err
}

// Open verifies and opens a snapshot.
func (s *Snapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, err := fsutil.ReadFile(s.metaPath(id))
	if err = errors.Join(err, checkedjson.Verify(meta)); err != nil {
		return nil, nil, err
	}
	return s.FileSnapshotStore.Open(id)
}

func (s *Snapshots) verify(id string) error {
	_, content, err := s.Open(id)
	if err != nil {
		return fmt.Errorf("snapshot %s: %w", filepath.Join(s.Dir, id), err)
	}
	return content.Close()
}

// Check verifies the newest snapshot.
func (s *Snapshots) Check() error {
	if id := s.newest.Load(); id != nil {
		return s.verify(*id)
	}
	return nil
}

// Create begins a snapshot.
func (s *Snapshots) Create(version raft.SnapshotVersion, index, term uint64, voters raft.Configuration,
	votersIndex uint64, t raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.FileSnapshotStore.Create(version, index, term, voters, votersIndex, t)
	if err != nil {
		return nil, err
	}
	return sealingSink{sink, s}, nil
}

type sealingSink struct {
	raft.SnapshotSink
	snapshots *Snapshots
}

func (s sealingSink) Close() error {
	err := s.SnapshotSink.Close()
	if err == nil {
		s.snapshots.adopt(s.ID())
	}
	return err
}
