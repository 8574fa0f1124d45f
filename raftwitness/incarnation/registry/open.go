package registry

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"

	"kineshim/internal/fsutil"
	"kineshim/raftwitness/incarnation"
	"kineshim/raftwitness/member"
	"kineshim/raftwitness/storage"

	"github.com/hashicorp/raft"
)

// createdFile marks a directory that has held a Raft log, and names the voter.
const createdFile = "raft.made"

// logKey is where the Raft log keeps its own ID, which distinguishes it from a replacement.
var logKey = []byte("kineshim.log")

// Files are a voter's Raft log, and what is needed to create it.
type Files struct {
	Dir       string
	Identity  member.Identity
	Log       *storage.Store
	Snapshots raft.SnapshotStore
	// Create writes the first entry of a new log: the cluster's original voters.
	Create func() error
	Logger *slog.Logger
}

// Open begins a new run on the voter's Raft log. It creates the log once, and never again: a voter
// that has lost its log has forgotten its votes and entries. If it started with an empty log under
// its old server ID, it could vote twice in a term, or elect a leader that lacks committed entries.
//
// A crash during the creation can be distinguished from data loss, because these are written in
// this order: the registry's file, with run 0; the log; the log's ID in the log; createdFile; the
// registry's file, with run 1.
func Open(f Files) (*Registry, error) {
	id := f.Identity
	r := &Registry{
		path: filepath.Join(f.Dir, file), log: f.Logger, held: map[string]uint64{},
		dirty: make(chan struct{}, 1), urgent: make(chan struct{}, 1),
	}
	if err := r.load(); err != nil {
		return nil, incarnation.Damaged(err, id.Self().Member)
	}
	created, err := f.created()
	if err != nil && r.now.Server != id.ServerID { // otherwise createdFile is damaged, and is written again
		return nil, err
	}
	has, err := raft.HasExistingState(f.Log, f.Log, f.Snapshots)
	logID, idErr := readLogID(f.Log)
	if err = cmp.Or(err, idErr); err != nil {
		return nil, incarnation.Damaged(fmt.Errorf("read the Raft log: %w", err), id.Self().Member)
	}
	lost := func(what string) error {
		return fmt.Errorf("%s in %s is lost, and with it the votes of %s; %s",
			what, f.Dir, id.ServerID, incarnation.Wiped.Remedy(id.Self().Member))
	}
	switch {
	case r.now.Server != "" && r.now.Server != id.ServerID:
		return nil, f.foreign(r.now.Server)
	case (created || r.now.Run > 0) && !has && logID == "":
		return nil, lost("the Raft log (raft.db)")
	case r.now.Run > 0 && logID != r.now.Log:
		return nil, lost("the Raft log that belongs to " + file)
	case logID != "" && r.now.Log == "":
		return nil, lost(file)
	case r.now.Log == "":
		r.now.Server, r.now.Log = id.ServerID, randomID()
		if err := r.put(r.now); err != nil {
			return nil, err
		}
	}
	if !has && logID == "" && id.IsOriginal() { // later voters learn from the leader who votes
		if err := f.Create(); err != nil {
			return nil, fmt.Errorf("create the Raft log: %w", err)
		}
	}
	if logID == "" {
		if err := f.Log.Set(logKey, []byte(r.now.Log)); err != nil {
			return nil, fmt.Errorf("create the Raft log: %w", err)
		}
	}
	if !created {
		if err := fsutil.WriteDurably(filepath.Join(f.Dir, createdFile), []byte(id.ServerID+"\n"), 0o600); err != nil {
			return nil, fmt.Errorf("create the Raft log: %w", err)
		}
	}
	return r, r.begin()
}

// created reports whether the directory has held a log of this voter.
func (f Files) created() (bool, error) {
	b, err := fsutil.ReadFile(filepath.Join(f.Dir, createdFile))
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("read the Raft log: %w", err)
	}
	if owner := strings.TrimSpace(string(b)); owner != f.Identity.ServerID {
		return false, f.foreign(owner)
	}
	return true, nil
}

func (f Files) foreign(owner string) error {
	return fmt.Errorf("the Raft log in %s belongs to voter %s, but this is %s: move it away",
		f.Dir, owner, f.Identity.ServerID)
}

func readLogID(store *storage.Store) (string, error) {
	b, err := store.Get(logKey)
	if errors.Is(err, storage.ErrNotFound) {
		return "", nil
	}
	return string(b), err
}

// randomID generates the ID of a log, or the nonce of a run.
func randomID() string {
	b := make([]byte, 8)
	rand.Read(b)
	return hex.EncodeToString(b)
}
