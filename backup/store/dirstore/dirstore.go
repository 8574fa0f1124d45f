// Package dirstore keeps backups in a directory, usually a mounted share. It needs neither hard
// links nor file modes, so it works on CIFS and FAT too.
package dirstore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"

	"kineshim/backup/store"
	"kineshim/backup/store/filestore"
)

// New returns the store in a directory, without accessing it.
func New(dir string) store.Tree { return NewAsOwner(dir, "") }

// NewAsOwner is New for root, which then has the rights of the data directory's owner. That user may
// have chosen dir, and NFS gives root no rights. It requires Isolate, unless dataDir is empty.
func NewAsOwner(dir, dataDir string) store.Tree { return filestore.New(backend{dir, dataDir}, dir) }

type backend struct{ dir, dataDir string }

func (b backend) Use(_ context.Context, f func(filestore.FS) error) error {
	fsys, err := fileSystem(b.dataDir)
	if err == nil {
		err = f(fsys)
	}
	switch {
	case errors.Is(err, unix.EROFS):
		// A share in ReadWritePaths= would keep the service from starting while its server is down.
		return fmt.Errorf("%w: mount it read-write below /mnt, /media or /srv, where the service may write. For a "+
			"local disk elsewhere, run systemctl edit kineshim, add ReadWritePaths=-%s under [Service], and restart",
			err, b.dir)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%w: the service runs as user kineshim, which needs to write to %s on both data nodes "+
			"(chown -R it, or mount CIFS with uid=kineshim), and can't access /home or /root", err, b.dir)
	case errors.Is(err, unix.ENOSPC), errors.Is(err, unix.EDQUOT):
		return fmt.Errorf("%w: free some space, or lower backup.keep", err)
	}
	return err
}

func (backend) Close() error { return nil }

type local struct{}

func (local) Stat(path string) (fs.FileInfo, error)      { return os.Stat(path) }
func (local) Open(path string) (filestore.Reader, error) { return os.Open(path) }
func (local) Mkdir(path string) error                    { return os.Mkdir(path, 0o755) }
func (local) Chmod(path string, mode fs.FileMode) error  { return os.Chmod(path, mode) }
func (local) Remove(path string) error                   { return os.Remove(path) }
func (local) RemoveDirectory(path string) error          { return unix.Rmdir(path) }

func (local) Create(path string) (filestore.File, error) {
	return os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
}

func (local) ReadDir(path string) ([]fs.FileInfo, error) {
	dir, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	return dir.Readdir(0)
}

func (local) Rename(from, to string) error {
	err := unix.Renameat2(unix.AT_FDCWD, from, unix.AT_FDCWD, to, unix.RENAME_NOREPLACE)
	if err == nil {
		return nil
	}
	// NFS and many FUSE file systems lack the flag.
	if unsupported(err) {
		return os.Rename(from, to)
	}
	return &os.LinkError{Op: "rename", Old: from, New: to, Err: err}
}

func (local) SyncDirectory(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	defer dir.Close()
	// Some network file systems can't sync a directory. Their server performs the rename at once.
	if err := dir.Sync(); !unsupported(err) {
		return err
	}
	return nil
}

func unsupported(err error) bool {
	return errors.Is(err, unix.EINVAL) || errors.Is(err, errors.ErrUnsupported)
}
