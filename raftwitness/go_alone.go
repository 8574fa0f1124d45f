package raftwitness

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"

	"kineshim/internal/fsutil"
	"kineshim/internal/record"
	"kineshim/raftwitness/member"
	"kineshim/raftwitness/storage"

	"github.com/hashicorp/raft"
)

// LastRecord is the newest record that this voter has on disk, committed or not. After a restart
// without a majority, Raft applies nothing.
func (n *Node) LastRecord() (record.Record, error) {
	last, err := n.store.LastIndex()
	if err != nil {
		return record.Record{}, fmt.Errorf("read the Raft log: %w", err)
	}
	return n.recordAt(last)
}

// CommittedRecord is the newest record on disk that this voter knows to be committed. Later entries
// in the log may never have been: the other voters may have committed others.
func (n *Node) CommittedRecord() (record.Record, error) {
	return n.recordAt(max(n.raft.CommitIndex(), n.registry.Committed()))
}

// recordAt is the record after the entry last, or a later one if that has been applied.
func (n *Node) recordAt(last uint64) (record.Record, error) {
	a := n.fsm.state.Load()
	r := a.Record.Clone()
	for i := a.Index + 1; i <= last; i++ {
		var l raft.Log
		err := n.store.GetLog(i, &l)
		if errors.Is(err, raft.ErrLogNotFound) { // it is in a snapshot that was applied in the meantime
			continue
		}
		if err != nil {
			return r, fmt.Errorf("read entry %d of the Raft log: %w", i, err)
		}
		if l.Type != raft.LogCommand {
			continue
		}
		c, err := n.fsm.decode(l.Data)
		if err != nil {
			continue // applying it changes nothing either
		}
		if next, err := r.Apply(c); err == nil {
			r = next
		}
	}
	return r, nil
}

// BeginAlone prepares this voter to continue as the only one, with the record r, which record.Alone
// has changed. It creates a Raft log below dir, with r and no other voter, and an identity with the
// new server ID. The identity is written last, in one step: from its next start on, the voter is
// the new one. The caller must stop this Node at once.
func (n *Node) BeginAlone(dir string, r record.Record, address func(name string) string) error {
	id, err := n.cfg.Identity.Enrol(&r, n.cfg.Identity.Name, address)
	if err != nil {
		return fmt.Errorf("continue alone: %w", err)
	}
	if !id.Renews(n.cfg.Identity) {
		return fmt.Errorf("continue alone: %s is not newer than voter %s", id.ServerID, n.cfg.Identity.ServerID)
	}
	log := id.LogDir(dir, "")
	if err := makeLog(log, id, r, n.raft.CurrentTerm()+1, n.raft.LastIndex()+1, n.cfg.Log); err != nil {
		return errors.Join(fmt.Errorf("continue alone: %w", err), os.RemoveAll(log))
	}
	if err := fsutil.SyncDir(dir); err != nil {
		return fmt.Errorf("continue alone: %w", err)
	}
	if err := id.Save(dir); err != nil {
		return fmt.Errorf("continue alone: %w", err)
	}
	return nil
}

// makeLog creates a Raft log that begins with the record, at the index and in the term, and whose
// only voter is that of the identity.
func makeLog(dir string, id member.Identity, r record.Record, term, index uint64, log *slog.Logger) (err error) {
	if err := fsutil.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	store, err := storage.Open(filepath.Join(dir, "raft.db"))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	if err := store.SetUint64(storage.TermKey, term); err != nil {
		return err
	}
	snaps, err := storage.OpenSnapshots(dir, snapshotsKept, newLogger(log))
	if err != nil {
		return err
	}
	self := raft.Server{ID: raft.ServerID(id.ServerID), Address: raft.ServerAddress(id.ServerID)}
	// Encodes addresses for old versions of Raft, which don't exist here.
	_, transport := raft.NewInmemTransport(self.Address)
	sink, err := snaps.Create(raft.SnapshotVersionMax, index, term, raft.Configuration{Servers: []raft.Server{self}},
		index, transport)
	if err != nil {
		return err
	}
	if err := json.NewEncoder(sink).Encode(applied{index, r}); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	if err := sink.Close(); err != nil {
		return err
	}
	return fsutil.SyncDir(dir)
}
