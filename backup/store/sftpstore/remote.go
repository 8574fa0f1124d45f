package sftpstore

import (
	"errors"
	"io/fs"
	"os"

	"github.com/pkg/sftp"

	"kineshim/backup/store/filestore"
)

// remote implements filestore.FS. SFTP's plain rename doesn't replace files.
type remote struct{ *sftp.Client }

func (r remote) Open(path string) (filestore.Reader, error) { return r.Client.Open(path) }

func (r remote) Create(path string) (filestore.File, error) {
	f, err := r.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL)
	if err != nil {
		return nil, &fs.PathError{Op: "create", Path: path, Err: err}
	}
	return file{f}, nil
}

func (r remote) Mkdir(path string) error {
	if err := r.Client.Mkdir(path); err != nil {
		return &fs.PathError{Op: "mkdir", Path: path, Err: err}
	}
	return nil
}

// SyncDirectory works with OpenSSH. The protocol doesn't promise it, so a refusal is no error.
func (r remote) SyncDirectory(path string) error {
	if _, offered := r.HasExtension("fsync@openssh.com"); !offered {
		return nil
	}
	dir, err := r.Client.Open(path)
	if err == nil {
		err = errors.Join(dir.Sync(), dir.Close())
	}
	if errors.As(err, new(*sftp.StatusError)) || errors.Is(err, fs.ErrPermission) || errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

type file struct{ *sftp.File }

// Sync does nothing if the server doesn't offer fsync.
func (f file) Sync() error {
	err := f.File.Sync()
	if status, ok := errors.AsType[*sftp.StatusError](err); ok && status.FxCode() == sftp.ErrSSHFxOpUnsupported {
		return nil
	}
	return err
}
