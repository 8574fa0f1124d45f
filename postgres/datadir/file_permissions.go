package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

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
		return in.withRemedy(err, in.linkedDataDir())
	case err != nil:
		return err
	}
	if repaired > 0 {
		in.log.Warn("repaired the owner or the mode of files in the data directory", "files", repaired,
			"owner", in.dir.User.Name)
	}
	return nil
}

// topFiles are the files at the top of a data directory that PostgreSQL reads or pg_rewind overwrites.
var topFiles = []string{
	"PG_VERSION", "backup_label", "backup_label.old", "pg_hba.conf", "pg_ident.conf", "postgresql.auto.conf",
	"postgresql.conf", "postmaster.opts",
}

// CheckAccess returns a permission error, with its remedy, if this process may not read and write
// all of PostgreSQL's files. An operator's own file at the top of the data directory doesn't count.
func (in *Inspector) CheckAccess() error {
	for _, link := range []string{in.cfg.DataDir, in.dir.WALDir()} {
		dir, err := filepath.EvalSymlinks(link)
		if errors.Is(err, fs.ErrPermission) {
			return fmt.Errorf("%w: let the user %s enter every directory above it", err, in.dir.User.Name)
		}
		if err != nil { // Inspect reports what is missing or damaged
			continue
		}

		err = filepath.WalkDir(dir, func(path string, e fs.DirEntry, walkErr error) error {
			atTop := link == in.cfg.DataDir && filepath.Dir(path) == dir
			switch {
			case walkErr != nil: // a directory's permissions are checked before it is read
				return nil
			case e.IsDir():
				return checkPermission(path, unix.R_OK|unix.W_OK|unix.X_OK)
			case !e.Type().IsRegular(), atTop && !slices.Contains(topFiles, e.Name()):
				return nil
			}
			return checkPermission(path, unix.R_OK|unix.W_OK)
		})
		if err != nil {
			return in.withRemedy(err, dir)
		}
	}
	return nil
}

// checkPermission returns only permission errors.
func checkPermission(path string, rights uint32) error {
	if err := unix.Faccessat(unix.AT_FDCWD, path, rights, unix.AT_EACCESS); errors.Is(err, fs.ErrPermission) {
		return &fs.PathError{Op: "access", Path: path, Err: err}
	}
	return nil
}

// ensureAccess is RepairAccess, but ignores the files that PostgreSQL doesn't use.
func (in *Inspector) ensureAccess() error {
	if err := in.RepairAccess(); err != nil && !errors.Is(err, fs.ErrPermission) {
		return err
	}
	return in.CheckAccess()
}

func (in *Inspector) withRemedy(denied error, dir string) error {
	return fmt.Errorf("%w: as root: chown -R %s %s; chmod -R u+rwX,go-rwx %[3]s",
		denied, in.dir.User.Name, service.ShellQuote(dir))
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
