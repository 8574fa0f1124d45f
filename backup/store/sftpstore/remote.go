package sftpstore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/pkg/sftp"

	"kineshim/backup/store/filestore"
	"kineshim/internal/cli/abridge"
)

// maxNamedFolders limits the length of an error.
const maxNamedFolders = 12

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

func (r remote) lacks(dir string) bool {
	_, err := r.Stat(dir)
	return errors.Is(err, fs.ErrNotExist)
}

// describeNearest returns a sentence about the folders in the part of a path that exists. SFTP's root may
// differ from the shell's.
func (r remote) describeNearest(dir string) string {
	for dir != path.Dir(dir) && r.lacks(dir) {
		dir = path.Dir(dir)
	}
	entries, err := r.ReadDir(dir)
	if err != nil {
		return fmt.Sprintf("Over SFTP, %s can't be listed.", dir)
	}

	var names []string
	for _, entry := range entries {
		if !entry.Mode().IsRegular() && !strings.HasPrefix(entry.Name(), ".") {
			names = append(names, strconv.Quote(entry.Name()))
		}
	}
	if len(names) == 0 {
		return fmt.Sprintf("Over SFTP, %s has no folders.", dir)
	}

	slices.Sort(names)
	return fmt.Sprintf("Over SFTP, %s has the folders %s.", dir, strings.Join(abridge.List(names, maxNamedFolders), ", "))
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
