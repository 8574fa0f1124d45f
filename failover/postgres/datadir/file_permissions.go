package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"kineshim/internal/process/service"
)

// RepairAccess restores ownership and modes for PostgreSQL's user, who may be unable to read the
// data directory after it was copied as root or after a chmod. Whatever this process may not change
// stays as it is, and the error says what to do. Nothing may be running on the data directory.
//
// This process may be root while the files belong to another user. So nothing outside the data
// directory is touched, whatever links it contains.
func (in *Inspector) RepairAccess() error {
	parent, name := filepath.Split(in.linkedDataDir())
	root, err := os.OpenRoot(parent)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer root.Close()
	repaired := 0
	var denied error // the first
	err = fs.WalkDir(root.FS(), name, func(path string, e fs.DirEntry, err error) error {
		if err == nil {
			var did bool
			if did, err = in.repairEntry(root, path, path == name, e); did {
				repaired++
			}
		}
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return nil
		case errors.Is(err, fs.ErrPermission): // the other files may still be repairable
			if denied == nil {
				denied = err
			}
			return nil
		}
		return err
	})
	if err == nil {
		err = denied
	}
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%w: as root: chown -R %s %s; chmod -R u+rwX,go-rwx %s", err, in.dir.User.Name,
			service.ShellQuote(in.cfg.DataDir), service.ShellQuote(in.cfg.DataDir))
	case err != nil:
		return err
	}
	if repaired > 0 {
		in.log.Warn("repaired the owner or the mode of files in the data directory", "files", repaired,
			"owner", in.dir.User.Name)
	}
	return nil
}

// linkedDataDir returns the data directory's symlink target, or the data directory itself. Root
// follows the link only if no other user could have created it.
func (in *Inspector) linkedDataDir() string {
	real, err := filepath.EvalSymlinks(in.cfg.DataDir)
	if err != nil {
		return in.cfg.DataDir
	}
	parent, err := os.Stat(filepath.Dir(in.cfg.DataDir))
	if err != nil || os.Geteuid() == 0 && (parent.Sys().(*syscall.Stat_t).Uid != 0 || parent.Mode()&0o022 != 0) {
		return in.cfg.DataDir
	}
	return real
}

func (in *Inspector) repairEntry(root *os.Root, path string, top bool, e fs.DirEntry) (did bool, err error) {
	fi, err := e.Info()
	if err != nil {
		return false, err
	}
	return in.repairOne(root, path, top, fi)
}

// repairOne sets one file's owner and mode. The data directory itself (top) must be inaccessible to
// other users.
func (in *Inspector) repairOne(root *os.Root, path string, top bool, fi fs.FileInfo) (did bool, err error) {
	st, ok := fi.Sys().(*syscall.Stat_t)
	if !ok {
		return false, nil
	}
	if int(st.Uid) != in.dir.User.UID {
		if err := root.Lchown(path, in.dir.User.UID, in.dir.User.GID); err != nil {
			return false, err
		}
		did = true
	}
	if fi.Mode()&fs.ModeSymlink != 0 { // a tablespace's link, which has no mode
		return did, nil
	}
	mode := fi.Mode().Perm()
	want := mode | 0o600
	if fi.IsDir() {
		want |= 0o700
	}
	if top {
		want &= 0o750
	}
	if want == mode {
		return did, nil
	}
	return true, root.Chmod(path, want)
}
