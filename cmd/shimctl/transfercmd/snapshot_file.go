package transfercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/kineshim/snapshot"
	"kineshim/kineshim/snapshot/etcddb"
	"kineshim/kineshim/snapshot/opener"
)

// savedSnapshot is a snapshot that was read completely and can be restored. It is in etcd's format,
// or in kineshim's own, which the first release wrote.
type savedSnapshot struct {
	header snapshot.Header
	size   int64 // bytes
	// format is "etcd" or "kineshim".
	format string
	// copied: it was copied from etcd's data directory, and has no checksum.
	copied bool

	file *os.File
	etcd *etcddb.File // nil: the file has kineshim's format
	// content is set instead of the file for a moment from a backup.
	content *snapshot.Content
	// source is where openSnapshot found file, if it was used.
	source *opener.Source
}

// copiedNote describes what a copy of etcd's data directory may lack.
const copiedNote = "It was copied from an etcd data directory. Without that directory's member/wal, " +
	"its latest changes may be missing, and the copy has no checksum to reveal corruption. " +
	"Prefer a file from etcdctl snapshot save."

// readSnapshot reads and checks the whole file. The caller closes the file after the result.
func readSnapshot(f *os.File) (*savedSnapshot, error) {
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	s := &savedSnapshot{file: f, size: info.Size(), format: "kineshim"}
	etcds, err := etcddb.Recognizes(f)
	if err != nil {
		return nil, err
	}
	if !etcds {
		if _, err := f.Seek(0, io.SeekStart); err != nil {
			return nil, err
		}
		s.header, err = snapshot.Verify(f)
		return s, err
	}
	if s.etcd, err = etcddb.Read(f); err != nil {
		return nil, err
	}
	s.header, s.copied, s.format = s.etcd.Header, s.etcd.Copied, "etcd"
	return s, nil
}

// openSnapshot finds and verifies the snapshot that an argument names.
func openSnapshot(ctx context.Context, a *command.App, name string) (*savedSnapshot, error) {
	found, err := openSource(ctx, a, name, true)
	if err != nil {
		return nil, err
	}
	s, err := readSnapshot(found.File)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", found.Name, err), found.Close())
	}
	s.source, s.size = found, cmp.Or(found.PackedBytes, s.size)
	if s.etcd != nil {
		found.AddEtcdWAL(ctx, s.etcd)
		s.header = s.etcd.Header
	}
	return s, nil
}

func (s *savedSnapshot) close() (err error) {
	if s.etcd != nil {
		err = s.etcd.Close()
	}
	if s.source != nil {
		err = errors.Join(err, s.source.Close())
	}
	return err
}

// write writes the snapshot in kineshim's format, which nodes accept.
func (s *savedSnapshot) write(ctx context.Context, to io.Writer) error {
	if s.etcd != nil {
		return s.etcd.Write(ctx, to)
	}
	if s.content != nil {
		return s.content.Write(ctx, to)
	}
	if _, err := s.file.Seek(0, io.SeekStart); err != nil {
		return err
	}
	_, err := io.Copy(to, s.file)
	return err
}
