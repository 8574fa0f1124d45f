package storage

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"
	"time"

	"kineshim/internal/fsutil"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	bolt "go.etcd.io/bbolt"
	"golang.org/x/sys/unix"
)

var (
	// ErrNotFound is returned for a key that was never set.
	ErrNotFound = raftboltdb.ErrKeyNotFound
	// ErrLocked is returned by Open if the file is in use.
	ErrLocked = errors.New("another process holds it")
	// TermKey is where hashicorp/raft keeps its current term.
	TermKey = []byte("CurrentTerm")
)

// Open waits lockTimeout for another process to release the file.
const lockTimeout = time.Second

// Store is hashicorp/raft-boltdb, which holds a voter's Raft log, term and vote. The wrapper
// measures the disk (health.go) and detects damage (verifier.go).
//
// A write is durable when it returns, and a crash leaves all of it or none. A Store is safe for
// concurrent use, but only one goroutine may set a given key.
type Store struct {
	// VoteIn, if not nil, is called before Raft stores a term, in which it may then vote.
	VoteIn func(term uint64)
	// AfterWrite, if not nil, is called after each transaction. Set both before Raft starts.
	AfterWrite func()
	// BeforeWrite, if not nil, delays or fails each transaction, in tests.
	BeforeWrite func() error
	// DiskFault, if not nil, returns a fault that shows without a write, in tests.
	DiskFault func() error

	db       *raftboltdb.BoltStore
	verifier verifier
	// file is the open file, to detect that its path now refers to another file.
	file    fs.FileInfo
	writing sync.Mutex // held during a transaction
	writes  writeMeter
}

// Open verifies and opens the file, or creates it.
func Open(path string) (*Store, error) {
	f, err := fsutil.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	s := &Store{verifier: verifier{path: path, file: f, damaged: make(chan struct{})}}
	if err := s.open(f); err != nil {
		if s.db != nil {
			return nil, errors.Join(err, s.Close())
		}
		_ = unix.Flock(int(f.Fd()), unix.LOCK_UN) // after a panic, bbolt's mapping would keep the lock
		return nil, errors.Join(err, f.Close())
	}
	return s, nil
}

func (s *Store) open(f *os.File) (err error) {
	if s.file, err = f.Stat(); err != nil {
		return err
	}

	// Lock before bbolt does, since the file must not change while it is verified.
	ctx, cancel := context.WithTimeoutCause(context.Background(), lockTimeout, ErrLocked)
	defer cancel()
	if err := fsutil.Lock(ctx, f); err != nil {
		return err
	}
	if err := s.verifier.load(); err != nil {
		return err
	}
	return s.write(func() (err error) {
		// bbolt gets a duplicate, because it closes its file if it fails.
		s.db, err = raftboltdb.New(raftboltdb.Options{Path: s.verifier.path, BoltOptions: &bolt.Options{
			OpenFile: func(path string, _ int, _ os.FileMode) (*os.File, error) {
				fd, err := unix.FcntlInt(f.Fd(), unix.F_DUPFD_CLOEXEC, 0)
				return os.NewFile(uintptr(fd), path), err
			},
		}})
		if errors.Is(err, unix.ENODEV) {
			return fsutil.ErrNoMmap
		}
		return err
	})
}

// Close closes the file.
func (s *Store) Close() error { return errors.Join(s.db.Close(), s.verifier.file.Close()) }

// Damaged is closed when the file is found to be damaged. From then on, every operation fails.
func (s *Store) Damaged() <-chan struct{} { return s.verifier.damaged }

// Damage describes the damage; nil if none is known.
func (s *Store) Damage() error { return s.verifier.confirm(func() error { return nil }) }

// write runs one transaction, which costs two fsyncs, or three if the file grows.
func (s *Store) write(transaction func() error) (err error) {
	began := s.writes.begin()
	defer func() {
		if s.writes.end(began, err); s.AfterWrite != nil {
			s.AfterWrite()
		}
	}()
	if s.BeforeWrite != nil {
		if err := s.BeforeWrite(); err != nil {
			return err
		}
	}
	s.writing.Lock()
	defer s.writing.Unlock()
	return s.verifier.transact(transaction)
}

func read[T any](s *Store, get func() (T, error)) (value T, err error) {
	if err = s.verifier.verify(verifiedFor); err == nil {
		err = s.verifier.run(func() (err error) {
			value, err = get()
			return err
		})
	}
	return value, err
}

// Get returns the value of the key, or ErrNotFound.
func (s *Store) Get(key []byte) ([]byte, error) {
	return read(s, func() ([]byte, error) { return s.db.Get(key) })
}

// GetUint64 returns the number under the key, or ErrNotFound.
func (s *Store) GetUint64(key []byte) (uint64, error) {
	return read(s, func() (uint64, error) { return s.db.GetUint64(key) })
}

// has reports whether the value is on the disk. After a failed fsync, a read can't show that.
func (s *Store) has(key, value []byte) bool {
	old, err := s.Get(key)
	return err == nil && bytes.Equal(old, value) && !s.writes.failed()
}

// Set stores the value, unless the key already has it.
func (s *Store) Set(key, value []byte) error {
	if s.has(key, value) {
		return nil
	}
	return s.write(func() error { return s.db.Set(key, value) })
}

// SetUint64 stores the number, unless the key already has it.
func (s *Store) SetUint64(key []byte, value uint64) error {
	if s.has(key, binary.BigEndian.AppendUint64(nil, value)) {
		return nil
	}
	if s.VoteIn != nil && bytes.Equal(key, TermKey) {
		s.VoteIn(value)
	}
	return s.write(func() error { return s.db.SetUint64(key, value) })
}

// FirstIndex returns the index of the first entry; 0 if the log is empty.
func (s *Store) FirstIndex() (uint64, error) { return read(s, s.db.FirstIndex) }

// LastIndex returns the index of the last entry; 0 if the log is empty.
func (s *Store) LastIndex() (uint64, error) { return read(s, s.db.LastIndex) }

// GetLog reads an entry, or returns raft.ErrLogNotFound.
func (s *Store) GetLog(index uint64, entry *raft.Log) error {
	_, err := read(s, func() (any, error) { return nil, s.db.GetLog(index, entry) })
	return err
}

// StoreLog stores one entry.
func (s *Store) StoreLog(entry *raft.Log) error { return s.StoreLogs([]*raft.Log{entry}) }

// StoreLogs stores the entries.
func (s *Store) StoreLogs(entries []*raft.Log) error {
	return s.write(func() error { return s.db.StoreLogs(entries) })
}

// DeleteRange removes the entries from one index to another, inclusive.
func (s *Store) DeleteRange(from, to uint64) error {
	return s.write(func() error { return s.db.DeleteRange(from, to) })
}

// CheckComplete returns an error unless the log continues a snapshot without a gap, and the two
// reach the entry applied. hashicorp/raft panics on a gap.
func (s *Store) CheckComplete(snapshot, applied uint64) error {
	last, err := s.LastIndex()
	for i := snapshot + 1; err == nil && i <= max(last, applied); i++ {
		if err = s.GetLog(i, new(raft.Log)); err != nil {
			return fmt.Errorf("read entry %d of %s: %w", i, s.verifier.path, err)
		}
	}
	return err
}
