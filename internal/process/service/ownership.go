package service

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"strconv"
	"syscall"

	"kineshim/internal/fsutil"

	"golang.org/x/sys/unix"
)

// ChownToOwner chowns every root-owned file in the data directory to the directory's owner. It does
// nothing unless root calls it.
//
// The owner can change the directory in the meantime. So no link out of it is followed, and a file
// with more than one link, which could be any of root's files, is refused.
func ChownToOwner(dataDir string) error {
	uid, gid, err := owner(dataDir)
	if err != nil || uid == 0 {
		return err
	}
	root, err := os.OpenRoot(dataDir)
	if err != nil {
		return fmt.Errorf("chown data directory: %w", err)
	}
	defer root.Close()
	if fi, err := root.Stat("."); err != nil || int(fi.Sys().(*syscall.Stat_t).Uid) != uid {
		return fmt.Errorf("chown data directory: %s was replaced just now: run this again", dataDir)
	}
	return fs.WalkDir(root.FS(), ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil {
			return fmt.Errorf("chown data directory: %w", err)
		}
		err = chownRootFile(root, name, uid, gid)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return nil
		case errors.Is(err, errHardLink):
			return fmt.Errorf("chown data directory: %s in %s %w", name, dataDir, err)
		case err != nil:
			return fmt.Errorf("chown data directory: %w", err)
		}
		return nil
	})
}

var errHardLink = errors.New("has more than one hard link: remove it")

// chownRootFile changes the owner of one file, if it is root's. It checks and changes the same open
// file, even if it is renamed in between.
func chownRootFile(root *os.Root, name string, uid, gid int) error {
	f, err := root.OpenFile(name, unix.O_PATH, 0) // opens a link itself, not its target
	if err != nil {
		return err
	}
	defer f.Close()
	fi, err := f.Stat()
	if err != nil {
		return err
	}
	st := fi.Sys().(*syscall.Stat_t)
	switch {
	case st.Uid != 0:
		return nil
	case fi.Mode().IsRegular() && st.Nlink > 1:
		return errHardLink
	}
	return unix.Fchownat(int(f.Fd()), "", uid, gid, unix.AT_EMPTY_PATH)
}

// ShareConfig makes a configuration that only root can read readable for the group of the data
// directory's owner. It does nothing unless root calls it.
func ShareConfig(config, dataDir string) error {
	uid, gid, err := owner(dataDir)
	if err != nil || uid == 0 {
		return err
	}
	f, err := fsutil.OpenFile(config, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return fmt.Errorf("make the configuration readable for the service: %w", err)
	}
	defer f.Close()
	fi, err := f.Stat()
	if err != nil {
		return fmt.Errorf("make the configuration readable for the service: %w", err)
	}
	const groupReads, othersRead = 0o040, 0o004
	st := fi.Sys().(*syscall.Stat_t)
	// Readable already, or an operator has chosen a group.
	if st.Uid != 0 || fi.Mode()&othersRead != 0 || fi.Mode()&groupReads != 0 && st.Gid != 0 {
		return nil
	}
	if err := f.Chown(0, gid); err != nil {
		return fmt.Errorf("make the configuration readable for the service: %w", err)
	}
	if err := f.Chmod(fi.Mode().Perm() | groupReads); err != nil {
		return fmt.Errorf("make the configuration readable for the service: %w", err)
	}
	return nil
}

// Owner returns the user and group to which root should give new files in the data directory, as
// arguments for chown; -1 means the caller.
func Owner(dataDir string) (uid, gid int, err error) {
	if uid, gid, err = owner(dataDir); uid == 0 {
		return -1, -1, err
	}
	return uid, gid, err
}

// User returns the name of the user that the service runs as, which is the data directory's owner.
// It is "" if that is root, if the directory doesn't exist, or if the caller isn't root.
func User(dataDir string) (string, error) {
	uid, _, err := owner(dataDir)
	if err != nil || uid == 0 {
		return "", err
	}
	u, err := user.LookupId(strconv.Itoa(uid))
	if err != nil {
		return "", fmt.Errorf("find the owner of the data directory: %w", err)
	}
	return u.Username, nil
}

// owner returns 0 if files need no other owner.
func owner(dataDir string) (uid, gid int, err error) {
	if os.Geteuid() != 0 {
		return 0, 0, nil
	}
	fi, err := os.Stat(dataDir)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, 0, nil
	}
	if err != nil {
		return 0, 0, fmt.Errorf("find the owner of the data directory: %w", err)
	}
	st := fi.Sys().(*syscall.Stat_t)
	return int(st.Uid), int(st.Gid), nil
}
