package restore

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"kineshim/volumes"
	"kineshim/volumes/guard"
)

// workDir is directly in the storage directory, where no pod can replace a part of its path.
func (r Restorer) workDir(it *Item) (string, error) {
	storage, _, err := r.Host.Split(it.Path)
	return filepath.Join(storage, guard.DownloadPrefix+url.PathEscape(it.UID)), err
}

// prepare sets it.target, and extracts the files unless they must come from the other server.
func (r Restorer) prepare(ctx context.Context, it *Item) (err error) {
	switch {
	case it.installed:
		it.target = it.Here.Source
	case it.Holder != "":
		it.target = volumes.Source{Server: r.Host.Server}
	case it.target.Directory == "":
		it.target, err = r.download(ctx, it)
	}
	return err
}

// keepFetched saves the final extraction of an interrupted move, which a restore would overwrite with
// an older backup. It puts those files at the volume's path, from where install sets them aside.
func (o *operation) keepFetched(_ context.Context, it *Item) error {
	if o.plan.Operation != volumes.Restore || it.unfinished.Operation != volumes.Move {
		return nil
	}

	moved := *it
	fetched, err := o.findFetched(&moved, o.plan.known[it.UID].Source)
	if !fetched || moved.installed {
		return err
	}
	return o.putInPlace(&moved)
}

// download returns a directory with the files of it.Backup, on the volume's file system.
func (r Restorer) download(ctx context.Context, it *Item) (volumes.Source, error) {
	work, err := r.workDir(it)
	if err != nil {
		return volumes.Source{}, err
	}
	dir, err := r.fill(ctx, it.Backup, work)
	if err != nil {
		return volumes.Source{}, err
	}

	found, err := guard.Inspect(r.Host, dir)
	return found.Source, err
}

// checkMounts finds out whether the renames will work, before any pod is stopped.
func (r Restorer) checkMounts(_ context.Context, it *Item) error {
	storage, _, err := r.Host.Split(it.Path)
	if err != nil || it.installed {
		return err
	}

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
			"files with restore --to, move them there, and run sudo shimctl volumes release %s", it.Path, it.Ref()))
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
