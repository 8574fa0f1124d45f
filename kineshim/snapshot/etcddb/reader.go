package etcddb

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"time"

	"kineshim/kineshim/snapshot"
)

// File is an open etcd snapshot or database. Its content is that of the newest revision.
type File struct {
	snapshot.Content
	// Copied is set if the file has no checksum: it wasn't created by etcdctl snapshot save or the
	// like, but copied from etcd's data directory. What etcd had only in its WAL is missing.
	Copied bool
	// Size is the file's length in bytes.
	Size int64
	// Index and Term identify the last Raft entry that was applied to the file. Term is 0 before etcd 3.5.
	Index, Term uint64
	// HasAlarm is set if etcd had an active alarm, such as NOSPACE.
	HasAlarm bool

	closers []io.Closer
	db      *database
	keys    keyRuns
	// sum is the checksum of the database's pages; nil if Copied.
	sum []byte
}

// Open reads the file to its end and checks it. It accepts etcd's snapshots and copies of
// member/snap/db. If the file is something else, the error is a snapshot.ErrForeign. Close the File
// when its Content isn't needed any more.
func Open(path string) (*File, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	f, err := Read(file)
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	f.closers = append(f.closers, file)
	return f, nil
}

// Read is Open for a file that is already open. The caller closes it, after the File.
func Read(file *os.File) (*File, error) {
	f := &File{keys: keyRuns{limit: runBytes}}
	if err := f.open(file); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// Close closes the file.
func (f *File) Close() error {
	err := f.keys.close()
	for _, c := range f.closers {
		err = errors.Join(err, c.Close())
	}
	f.closers = nil
	return err
}

// Recognizes reports whether a file begins like one that Read reads.
func Recognizes(file io.ReaderAt) (bool, error) {
	head := make([]byte, pageHead+4)
	if _, err := file.ReadAt(head, 0); err != nil && !errors.Is(err, io.EOF) {
		return false, err
	}
	return isBolt(head), nil
}

func isBolt(head []byte) bool { return binary.LittleEndian.Uint32(head[pageHead:]) == boltMagic }

func (f *File) open(file *os.File) error {
	info, err := file.Stat()
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() {
		return errors.New("it is not a regular file")
	}
	f.Size = info.Size()
	size := f.Size
	head := make([]byte, pageHead+4)
	if _, err := file.ReadAt(head, 0); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if !isBolt(head) {
		return fmt.Errorf("%w or an etcd snapshot", snapshot.ErrForeign)
	}
	if size, err = f.verify(file, size); err != nil {
		return err
	}
	if f.db, err = openDatabase(file, size); err != nil {
		return err
	}
	return f.read()
}

// verify checks the checksum, if there is one, and returns the length of what is before it.
func (f *File) verify(file *os.File, size int64) (int64, error) {
	// Pages are a multiple of 512 bytes long. etcd's own tools use the same rule.
	switch size % 512 {
	case 0:
		f.Copied = true
		return size, nil
	case sha256.Size:
	default:
		return 0, fmt.Errorf("%w: %d bytes is not a valid size for an etcd snapshot; copy it again or use another one",
			snapshot.ErrTruncated, size)
	}
	size -= sha256.Size
	sum, err := sumOf(file, size)
	if err != nil {
		return 0, err
	}
	want := make([]byte, sha256.Size)
	if _, err := file.ReadAt(want, size); err != nil {
		return 0, err
	}
	if !bytes.Equal(sum, want) {
		return 0, damaged("checksum mismatch")
	}
	f.sum = sum
	return size, nil
}

// sumOf returns the checksum of the first bytes.
func sumOf(file io.ReaderAt, size int64) ([]byte, error) {
	h := sha256.New()
	_, err := io.Copy(h, io.NewSectionReader(file, 0, size))
	return h.Sum(nil), err
}

// read reads everything but the values.
func (f *File) read() error {
	all, err := f.db.buckets()
	if err != nil {
		return err
	}
	keys, ok := all[bucketKey]
	if _, too := all[bucketMeta]; !ok || !too {
		return fmt.Errorf("%w or an etcd snapshot: it is another program's database", snapshot.ErrForeign)
	}
	f.Header = snapshot.Header{Revision: 1, Compacted: -1, Software: "etcd"}
	if err := f.readKeys(keys); err != nil {
		return err
	}
	if err := f.readMeta(all); err != nil {
		return err
	}
	if err := f.readLeases(all[bucketLease]); err != nil {
		return err
	}
	if f.Header.Access, err = f.readAccess(all); err != nil {
		return err
	}
	alarms, err := f.pairs(all[bucketAlarm])
	if err != nil {
		return err
	}
	f.HasAlarm = len(alarms) > 0
	f.Rows, f.Omitted = f.rows, []string{snapshot.OmittedEtcdState}
	return f.unchanged()
}

// readKeys finds the newest change of each key.
func (f *File) readKeys(b bucket) error {
	err := f.db.each(b, func(e element) error {
		revision, deleted, ok := decodeRevision(e.key)
		if !ok {
			return damaged("%x is not a revision", e.key)
		}
		f.Header.Revision = max(f.Header.Revision, revision)
		row, err := decodeRow(e.value)
		switch {
		case err != nil:
			return damaged("the change at revision %d: %w", revision, err)
		case row.Key == "": // etcdutl snapshot restore --bump-revision writes one
			return nil
		case !deleted && (row.Create < 1 || row.Create > revision || row.Mod != revision || row.Version < 1):
			return damaged("key %q was created at revision %d and changed at %d, found at %d, as version %d",
				row.Key, row.Create, row.Mod, revision, row.Version)
		}
		return f.keys.add(found{key: row.Key, at: e.offset, length: int64(len(e.value)), deleted: deleted})
	})
	if err != nil {
		return err
	}
	f.keys.tidy()
	return f.keys.each(func(found) error {
		f.Header.Keys++
		return nil
	})
}

func (f *File) readMeta(all map[string]bucket) error {
	meta, err := f.pairs(all[bucketMeta])
	if err != nil {
		return err
	}
	for _, name := range []string{metaScheduled, metaFinished} {
		// An etcd that starts with this file finishes the compaction that was in progress.
		if revision, _, ok := decodeRevision(meta[name]); ok {
			f.Header.Compacted = max(f.Header.Compacted, revision)
		}
	}
	// The newest revisions may have been compacted, if they were deletions.
	f.Header.Revision = max(f.Header.Revision, f.Header.Compacted)
	if b := meta[metaIndex]; len(b) == 8 {
		f.Index = binary.BigEndian.Uint64(b)
	}
	if b := meta[metaTerm]; len(b) == 8 {
		f.Term = binary.BigEndian.Uint64(b)
	}
	if v := meta[metaVersion]; len(v) > 0 && len(v) < 20 {
		f.Header.Software += " " + string(v)
	}
	own, err := f.pairs(all[bucketOwn])
	number := func(name string) int64 {
		if b := own[name]; len(b) == 8 {
			return int64(binary.BigEndian.Uint64(b))
		}
		return 0
	}
	if err != nil || number(ownRevision) != f.Header.Revision ||
		!bytes.Equal(meta[metaIndex], raftIndex(f.Header.Revision)) {
		return err
	}
	if c := number(ownCompacted); c < -1 || c > f.Header.Revision || len(own[ownCluster]) > maxText ||
		len(own[ownSoftware]) > maxText {
		return damaged("invalid kineshim metadata")
	}
	f.Header.ClusterID, f.Header.Software = string(own[ownCluster]), string(own[ownSoftware])
	f.Header.Taken, f.Header.Compacted = time.UnixMilli(number(ownTaken)), number(ownCompacted)
	return nil
}

func (f *File) readLeases(b bucket) error {
	err := f.db.each(b, func(e element) error {
		l, err := decodeLease(e.value)
		if err != nil || l.ID == 0 || !bytes.Equal(e.key, leaseKey(l.ID)) || l.TTL < 1 ||
			l.TTL > math.MaxInt64/int64(time.Second) {
			return damaged("lease %x with %d s", e.key, l.TTL)
		}
		f.Leases = append(f.Leases, l)
		return nil
	})
	slices.SortFunc(f.Leases, func(a, b snapshot.Lease) int { return cmp.Compare(a.ID, b.ID) })
	f.Header.Leases = int64(len(f.Leases))
	return err
}

// readAccess returns nil if there are neither users nor roles.
func (f *File) readAccess(all map[string]bucket) (*snapshot.Access, error) {
	state, err := f.pairs(all[bucketAuth])
	if err != nil {
		return nil, err
	}
	a := &snapshot.Access{Enabled: bytes.Equal(state[authEnabled], []byte{1})}
	if b := state[authRevision]; len(b) == 8 {
		a.Revision = binary.BigEndian.Uint64(b)
	}
	for name, to := range map[string]*[][]byte{bucketAuthUsers: &a.Users, bucketAuthRoles: &a.Roles} {
		err := f.db.each(all[name], func(e element) error {
			*to = append(*to, bytes.Clone(e.value))
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	if len(a.Users)+len(a.Roles) == 0 {
		return nil, nil
	}
	return a, nil
}

// pairs returns a small bucket's content.
func (f *File) pairs(b bucket) (map[string][]byte, error) {
	all := map[string][]byte{}
	err := f.db.each(b, func(e element) error {
		all[string(e.key)] = bytes.Clone(e.value)
		return nil
	})
	return all, err
}

// rows is the Content's Rows.
func (f *File) rows(ctx context.Context, yield func(snapshot.Row) error) error {
	err := f.keys.each(func(k found) error {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		b := make([]byte, k.length)
		if _, err := f.db.from.ReadAt(b, k.at); err != nil {
			return fmt.Errorf("read key %q: %w", k.key, err)
		}
		row, err := decodeRow(b)
		if err != nil || row.Key != k.key {
			return errors.Join(damaged("key %q has moved within the file", k.key), f.unchanged())
		}
		return yield(row)
	})
	if err != nil {
		return err
	}
	return errors.Join(f.unchanged(), f.sameSnapshot())
}

// sameSnapshot returns an error if the file is no longer the one whose checksum was verified.
// Another snapshot may have been copied over it, so that a mixture of both was read. The meta page
// doesn't reveal that: it is often identical in two snapshots of the same size.
func (f *File) sameSnapshot() error {
	if f.sum == nil {
		return nil
	}
	sum, err := sumOf(f.db.from, f.db.size)
	if err == nil && !bytes.Equal(sum, f.sum) {
		err = errors.New("the file has changed since it was verified: wait until nothing is writing to it, and try again")
	}
	return err
}

// unchanged returns an error if another process has written the file since it was opened.
func (f *File) unchanged() error {
	now, err := openDatabase(f.db.from, f.db.size)
	if err != nil {
		return err
	}
	if now.meta != f.db.meta {
		return errors.New("the file changed while it was being read: etcd is running. " +
			"Stop it first, or take a snapshot with etcdctl snapshot save")
	}
	return nil
}

// seconds converts without an overflow.
func seconds(n int64) time.Duration {
	return time.Duration(min(max(n, 0), math.MaxInt64/int64(time.Second))) * time.Second
}
