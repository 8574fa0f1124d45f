package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"kineshim/internal/bytesize"
	"kineshim/internal/fsutil"
	"kineshim/volumes"
	"kineshim/volumes/guard"
)

// CheckSpace refuses to fill a file system, which the datastore may share. It leaves 5% free, where k3s
// starts to evict pods, but at most 10 GiB.
func CheckSpace(dir string, b volumes.Backup) error {
	u, err := fsutil.SpaceOf(dir)
	switch need := b.Bytes + min(u.Total/20, 10<<30); {
	case err != nil:
		return err
	case u.Free < need:
		return fmt.Errorf("%s needs %s of free space, including a reserve, but has %s: free some",
			dir, bytesize.Format(need), bytesize.Format(u.Free))
	case u.Inodes > 0 && u.FreeInodes < b.Files+u.LowInodes():
		return fmt.Errorf("%s has too few free inodes for %d files: delete some files", dir, b.Files)
	}
	return nil
}

// workDir is directly in the storage directory, where no pod can replace a part of its path.
func (r Restorer) workDir(it *Item) (string, error) {
	storage, _, err := r.Host.Split(it.Path)
	return filepath.Join(storage, ".kineshim-restore-"+url.PathEscape(it.UID)), err
}

// extract sets it.target. It reuses a complete extraction of the same backup.
func (r Restorer) extract(ctx context.Context, it *Item) error {
	if it.installed {
		it.target = it.Here.Source
		return nil
	}
	work, err := r.workDir(it)
	if err != nil {
		return err
	}
	if err := r.checkMounts(it, filepath.Dir(work)); err != nil {
		return err
	}
	dir := filepath.Join(work, "files-"+url.PathEscape(it.Backup.ID))
	found, err := guard.Inspect(r.Host, dir)
	if err == nil && (found.Directory == "" || found.Empty) {
		if err := r.fill(ctx, it.Backup, work, dir); err != nil {
			return errors.Join(err, os.RemoveAll(work))
		}
		found, err = guard.Inspect(r.Host, dir)
	}
	it.target = found.Source
	return err
}

func (r Restorer) fill(ctx context.Context, b volumes.Backup, work, dir string) error {
	if err := errors.Join(os.RemoveAll(work), os.Mkdir(work, 0o700)); err != nil {
		return err
	}
	if b.ID == "" { // with the provisioner's mode
		return errors.Join(os.Mkdir(dir, 0o700), os.Chmod(dir, 0o777))
	}
	if err := CheckSpace(filepath.Dir(work), b); err != nil {
		return err
	}
	return r.Extract(ctx, b, dir)
}

// checkMounts finds out whether the renames will work, before any pod is stopped.
func (r Restorer) checkMounts(it *Item, storage string) error {
	parent, err := guard.CreateParent(r.Host, it.Path)
	if err != nil {
		return err
	}
	defer parent.Close()
	if same, err := sameMount(storage, parent.Name()); !same {
		return cmp.Or(err, fmt.Errorf("%s is another file system: add it to %s", parent.Name(), volumes.AllowedFile))
	}
	if it.Here.Directory == "" {
		return nil
	}
	if same, err := sameMount(storage, it.Path); !same {
		return cmp.Or(err, fmt.Errorf("%s is a mount point, which can't be replaced: stop its pods, extract the "+
			"files with --to, move them there, and run sudo shimctl volumes release %s", it.Path, it.Ref()))
	}
	return nil
}

func sameMount(a, b string) (bool, error) {
	var s [2]unix.Statx_t
	for i, path := range []string{a, b} {
		if err := unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_MNT_ID, &s[i]); err != nil {
			return false, &os.PathError{Op: "statx", Path: path, Err: err}
		}
	}
	return s[0].Mnt_id == s[1].Mnt_id && s[0].Dev_major == s[1].Dev_major && s[0].Dev_minor == s[1].Dev_minor, nil
}
