package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"kineshim/internal/fsutil"

	"golang.org/x/sys/unix"
)

const (
	// testWriteEvery is how long a healthy disk may go without a write. It spares SD cards.
	testWriteEvery = 10 * time.Minute
	// retestFailed and retestSlow replace it after a write has failed or was too slow. A test on a
	// slow disk delays a vote, so it is rarer.
	retestFailed, retestSlow = 5 * time.Second, 30 * time.Second
	// slowWrite is the longest acceptable transaction. A failover takes about fourteen in a row.
	slowWrite = 2500 * time.Millisecond
	// hungAfter is how long a disk may make no progress. SD cards pause for a few seconds.
	hungAfter = 6 * time.Second
	// minFreeBytes lets the file grow by the entries of a failover.
	minFreeBytes = 1 << 20
)

// testKey is written only to test the disk.
var testKey = []byte("kineshim.disk-test")

// writeMeter tracks the outcome and duration of a Store's transactions.
type writeMeter struct {
	mu sync.Mutex // guards the fields below
	// running counts the operations in progress. progress is when the first of them began, or when
	// another one last finished.
	running  int
	progress time.Time
	// ended, took and err describe the last transaction.
	ended time.Time
	took  time.Duration
	err   error
	// slow counts the consecutive transactions that exceeded slowWrite.
	slow int
	// inspected is what the last inspection found.
	inspected error
}

func (m *writeMeter) begin() time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	if m.running++; m.running == 1 {
		m.progress = now
	}
	return now
}

func (m *writeMeter) end(began time.Time, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.running--
	m.ended = time.Now()
	m.progress, m.took, m.err = m.ended, m.ended.Sub(began), err
	if m.slow++; m.took <= slowWrite {
		m.slow = 0
	}
}

func (m *writeMeter) failed() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.err != nil
}

// endInspection reports whether a test write is due.
func (m *writeMeter) endInspection(err error) (testDue bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.running--
	m.inspected = err
	every := testWriteEvery
	switch {
	case m.err != nil:
		every = retestFailed
	case m.slow == 1: // a second write distinguishes a slow disk from a pause
		every = 0
	case m.slow > 1:
		every = retestSlow
	}
	return err == nil && m.running == 0 && time.Since(m.ended) >= every
}

// WriteTime is how long the last transaction took.
func (s *Store) WriteTime() time.Duration {
	s.writes.mu.Lock()
	defer s.writes.mu.Unlock()
	return s.writes.took
}

// Check updates what Problem returns. It writes only if nothing was written for ten minutes, or if
// the last write failed or was slow. It blocks if the disk hangs.
func (s *Store) Check() {
	s.writes.begin()
	if s.writes.endInspection(s.inspect()) {
		_ = s.write(func() error { return s.db.SetUint64(testKey, uint64(time.Now().Unix())) }) // the meter keeps the error
	}
}

var (
	errGone = errors.New("its Raft log was removed or replaced while in use: " +
		"mount its data directory again, or replace the member")
	errDamaged    = errors.New("its Raft log is damaged: replace the member")
	errUnreadable = errors.New("its Raft log is unreadable (input/output error): check dmesg, and replace the member")
	errFull       = errors.New("its disk is full: free some space")
)

// inspect looks for faults that can be found without writing.
func (s *Store) inspect() error {
	if s.DiskFault != nil {
		if err := s.DiskFault(); err != nil {
			return notWritable(err)
		}
	}
	if err := s.verifier.verify(0); errors.Is(err, unix.EIO) {
		return errUnreadable
	} else if err != nil {
		return errDamaged
	}
	path := s.verifier.path
	// statfs isn't enough: since Linux 6.15, ext4 rejects writes after an error without marking the
	// mount read-only. It does refuse to open a file for writing.
	f, err := fsutil.OpenFile(path, os.O_WRONLY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return errGone
	}
	if err != nil {
		return notWritable(err)
	}
	defer f.Close()
	if now, err := f.Stat(); err != nil {
		return notWritable(err)
	} else if !os.SameFile(now, s.file) {
		return errGone
	}
	dir := filepath.Dir(path)
	if err := unix.Faccessat(unix.AT_FDCWD, dir, unix.W_OK, unix.AT_EACCESS); err != nil {
		return notWritable(err)
	}
	// Some FUSE file systems report no size.
	if usage, err := fsutil.SpaceOf(dir); err == nil && usage.Total > 0 && usage.Free < minFreeBytes {
		return errFull
	}
	return nil
}

func notWritable(err error) error {
	if errno := unix.Errno(0); errors.As(err, &errno) {
		err = errno // without the path, which may be too long for a reply
	}
	return fmt.Errorf("its disk is not writable: %w; check dmesg and the data directory's permissions, "+
		"and replace the disk if it has failed", err)
}

// Unwritable reports that the disk is certain to reject writes. With little free space, changed
// permissions or a deleted file, the open file may still accept them.
func (s *Store) Unwritable() bool {
	m := &s.writes
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.err != nil || errors.Is(m.inspected, unix.EROFS) || errors.Is(m.inspected, unix.EIO)
}

// Problem returns why a vote could not be stored in time, as a clause with a remedy; "" if it could.
// It doesn't touch the disk.
func (s *Store) Problem() string {
	m := &s.writes
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case m.inspected != nil:
		return m.inspected.Error()
	case m.err != nil:
		return notWritable(m.err).Error()
	case m.running > 0 && time.Since(m.progress) > hungAfter:
		return fmt.Sprintf("its disk has not responded for more than %v: check dmesg and the disk's load", hungAfter)
	case m.slow > 1:
		return fmt.Sprintf("its disk is too slow: a write takes more than %v; reduce its load, or use a faster disk",
			slowWrite)
	}
	return ""
}
