package snapshots

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"kineshim/internal/bytesize"
	"kineshim/internal/fsutil"
	"kineshim/kineshim/kinetable"
	"kineshim/kineshim/mvcc"
	"kineshim/kineshim/native/diskspace"
	"kineshim/kineshim/native/keyspace"
	"kineshim/kineshim/snapshot"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// spool is a verified snapshot in an unlinked file.
type spool struct {
	file   *os.File
	header snapshot.Header
	leases []snapshot.Lease
	ttls   map[int64]int64 // of leases, by ID
	index  []spooled
	// orphans counts the keys whose lease is missing in the snapshot.
	orphans int
}

// spooled locates a row in the file, where rows are in key order.
type spooled struct {
	mod, offset int64
	length      int
}

// tooLargeError refuses a snapshot whose keys would take about that many bytes of memory.
type tooLargeError struct{ bytes int64 }

func (e tooLargeError) Error() string {
	return "the keys need " + bytesize.Format(e.bytes) + " of memory"
}

// newSpool stores a stream in a file. It reads to the end and accepts only a complete snapshot, whose
// keys take at most maxBytes in memory.
func newSpool(ctx context.Context, r io.Reader, dir string, maxBytes int64) (*spool, error) {
	file, err := fsutil.TempFile(dir)
	if err != nil {
		return nil, fmt.Errorf("store the snapshot: %w", err)
	}
	s := &spool{file: file, ttls: map[int64]int64{}}
	if err := s.fill(ctx, r, maxBytes); err != nil {
		s.close()
		return nil, err
	}
	// By revision, and within one by key, which is the order in the file.
	slices.SortFunc(s.index, func(a, b spooled) int {
		return cmp.Or(cmp.Compare(a.mod, b.mod), cmp.Compare(a.offset, b.offset))
	})
	return s, nil
}

func (s *spool) close() { _ = s.file.Close() } // the content isn't needed anymore

func (s *spool) fill(ctx context.Context, r io.Reader, maxBytes int64) error {
	w := bufio.NewWriterSize(spoolFile{s.file}, spoolBuffer)
	in, err := snapshot.NewReader(io.TeeReader(r, w))
	if err != nil {
		return err
	}
	s.header = in.Header()
	if s.header.Revision > maxRestorable {
		return fmt.Errorf("%w: its revision is %d", snapshot.ErrDamaged, s.header.Revision)
	}
	var size memorySize
	for ctx.Err() == nil {
		rec, err := in.Next()
		switch {
		case errors.Is(err, io.EOF):
			return w.Flush()
		case err != nil:
			return err
		case rec.Lease != nil:
			s.leases = append(s.leases, *rec.Lease)
			s.ttls[rec.Lease.ID] = rec.Lease.TTL
			size.leaseBytes += keyspace.LeaseBytes
		default:
			s.index = append(s.index, spooled{mod: rec.Row.Mod, offset: rec.Offset, length: rec.Length})
			size.keys++
			size.keyBytes += mvcc.KeyBytes(rec.Row.Key, rec.Row.Lease)
		}
		if size.leaseBytes+size.keyBytes > maxBytes { // before the spool itself exhausts the memory
			return tooLargeError{size.extrapolate(s.header)}
		}
	}
	return ctx.Err()
}

// memorySize is what the part of a snapshot that was read so far would take in memory.
type memorySize struct{ keys, keyBytes, leaseBytes int64 }

// extrapolate estimates the size of the whole snapshot.
func (m memorySize) extrapolate(h snapshot.Header) int64 {
	perKey := mvcc.KeyBytes("", 0)
	if m.keys > 0 {
		perKey = m.keyBytes / m.keys
	}
	return h.Keys*perKey + h.Leases*keyspace.LeaseBytes
}

// spoolFile marks its write errors, to distinguish them from the stream's.
type spoolFile struct{ *os.File }

// errSpool marks the errors of a spoolFile.
var errSpool = errors.New("store the snapshot until it is verified")

func (f spoolFile) Write(p []byte) (int, error) {
	// The file is usually on PostgreSQL's disk, and the stream may be of any length.
	if r, err := fsutil.SpaceOf(filepath.Dir(f.Name())); err == nil &&
		r.Free-int64(len(p)) < diskspace.FloorMark(r.Total) {
		return 0, fmt.Errorf("%w: only %s are left in %s: free some space", errSpool,
			bytesize.Format(r.Free), filepath.Dir(f.Name()))
	}
	n, err := f.File.Write(p)
	if err != nil {
		err = fmt.Errorf("%w: %w", errSpool, err)
	}
	return n, err
}

// spoolError returns the caller's error for a snapshot that wasn't accepted.
func spoolError(ctx context.Context, err error) error {
	const unchanged = "; nothing has changed"
	for _, bad := range []error{snapshot.ErrForeign, snapshot.ErrNewer, snapshot.ErrTruncated, snapshot.ErrDamaged} {
		if errors.Is(err, bad) {
			return status.Error(codes.InvalidArgument, err.Error()+unchanged)
		}
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if _, ok := status.FromError(err); ok {
		return err // the stream's own
	}
	return status.Error(codes.Aborted, err.Error()+unchanged)
}

// leaseRows returns the snapshot's leases with their remaining time, on the lease clock.
func (s *spool) leaseRows(now time.Duration) []kinetable.LeaseRow {
	rows := make([]kinetable.LeaseRow, 0, len(s.leases))
	for _, l := range s.leases {
		rows = append(rows, kinetable.LeaseRow{ID: l.ID, TTL: l.TTL, Expires: now + l.Remaining})
	}
	return rows
}

// plan describes how rows and revisions are numbered.
type plan struct {
	// revision becomes the current and the compacted revision; lastID is its row ID.
	revision, lastID int64
	// first numbers the rows.
	first rowIDs
}

// rowIDs gives rows, in the order of their revisions, the lowest possible IDs. That way IDs stay
// close to revisions, however often a table is restored.
type rowIDs struct {
	last int64
	// lead is 1 once an ID has been ahead of its revision. All later ones must be too: that
	// distinguishes our rows in the table from those that plain kine adds.
	lead int64
}

func (r *rowIDs) next(revision int64) int64 {
	r.last = max(r.last+1, revision+r.lead)
	if r.last > revision {
		r.lead = 1
	}
	return r.last
}

// plan numbers the rows so that every ID is greater than lastID, the table's greatest so far. The
// engine that is about to stop may still delete or update rows by ID, and must not hit a new one.
func (s *spool) plan(revision, lastID int64, bump bool, now time.Time) plan {
	p := plan{revision: s.header.Revision, first: rowIDs{last: lastID}}
	if bump || revision >= p.revision {
		p.revision, _ = snapshot.NextRevision(max(revision, p.revision), now)
	}
	ids := p.first
	for _, at := range s.index {
		ids.next(at.mod)
	}
	if len(s.index) == 0 || s.index[len(s.index)-1].mod < p.revision {
		ids.next(p.revision)
	}
	p.lastID = ids.last
	return p
}

// rows yields the rows by ascending ID.
func (s *spool) rows(p plan, yield func(kinetable.Row) error) error {
	s.orphans = 0
	ids := p.first
	for _, at := range s.index {
		// A new buffer for each row: the value is part of it, and yield may keep the row.
		buf := make([]byte, at.length)
		if _, err := s.file.ReadAt(buf, at.offset); err != nil {
			return fmt.Errorf("%w: %w", errSpool, err)
		}
		row, ok := snapshot.DecodeRow(buf)
		if !ok || row.Mod != at.mod {
			return fmt.Errorf("%w: its content has changed", errSpool)
		}
		if err := yield(s.row(row, ids.next(at.mod))); err != nil {
			return err
		}
	}
	return nil
}

// row converts a snapshot's row for the table. The rows before it are missing, as after a
// compaction. A key whose lease is missing is stored without a lease: it would never expire in
// either case.
func (s *spool) row(r snapshot.Row, id int64) kinetable.Row {
	out := kinetable.Row{ID: id, Revision: r.Mod, Key: r.Key, Version: r.Version, Lease: r.Lease, Value: r.Value}
	if r.Create == r.Mod {
		out.Created = true
	} else {
		out.CreateRevision, out.CreateID = r.Create, r.Create
	}
	if r.Lease != 0 {
		ttl, ok := s.ttls[r.Lease]
		if !ok {
			out.Lease = 0
			s.orphans++
		}
		out.TTL = ttl
	}
	return out
}
