package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"kineshim/kineshim/snapshot"
	"kineshim/kineshim/snapshot/etcddb"
	"kineshim/kineshim/snapshot/opener"
)

// Saved is a snapshot that was read completely and can be restored. It is in etcd's format,
// or in kineshim's own, which the first release wrote.
type Saved struct {
	Header snapshot.Header
	Size   int64 // bytes
	// Format is "etcd" or "kineshim".
	Format string
	// Copied is true if it was copied from etcd's data directory, and has no checksum.
	Copied bool
	// Source is where OpenSaved found the file.
	Source *opener.Source

	file *os.File
	etcd *etcddb.File // nil: the file has kineshim's format
}

// readSnapshot reads and checks the whole file. The caller closes the file after the result.
func readSnapshot(f *os.File) (*Saved, error) {
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	s := &Saved{file: f, Size: info.Size(), Format: "kineshim"}
	etcds, err := etcddb.Recognizes(f)
	if err != nil {
		return nil, err
	}
	if !etcds {
		if _, err := f.Seek(0, io.SeekStart); err != nil {
			return nil, err
		}
		s.Header, err = snapshot.Verify(f)
		return s, err
	}
	if s.etcd, err = etcddb.Read(f); err != nil {
		return nil, err
	}
	s.Header, s.Copied, s.Format = s.etcd.Header, s.etcd.Copied, "etcd"
	return s, nil
}

// OpenSaved verifies the snapshot in a source, and takes ownership of that.
func OpenSaved(ctx context.Context, found *opener.Source) (*Saved, error) {
	s, err := readSnapshot(found.File)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", found.Name, err), found.Close())
	}
	s.Source, s.Size = found, cmp.Or(found.PackedBytes, s.Size)
	if s.etcd != nil {
		found.AddEtcdWAL(ctx, s.etcd)
		s.Header = s.etcd.Header
	}
	return s, nil
}

// Close releases the snapshot's files.
func (s *Saved) Close() (err error) {
	if s.etcd != nil {
		err = s.etcd.Close()
	}
	if s.Source != nil {
		err = errors.Join(err, s.Source.Close())
	}
	return err
}

// Write writes the snapshot in kineshim's format, which nodes accept.
func (s *Saved) Write(ctx context.Context, to io.Writer) error {
	if s.etcd != nil {
		return s.etcd.Write(ctx, to)
	}
	if _, err := s.file.Seek(0, io.SeekStart); err != nil {
		return err
	}
	_, err := io.Copy(to, s.file)
	return err
}

// VerifyReceived verifies the snapshot that a node sent, which always ends with a checksum.
func VerifyReceived(f *os.File) (h snapshot.Header, size int64, err error) {
	found, err := readSnapshot(f)
	if err != nil {
		return h, 0, err
	}
	if found.Copied {
		err = fmt.Errorf("%w: its checksum is missing", snapshot.ErrTruncated)
	}
	return found.Header, found.Size, errors.Join(err, found.Close())
}
