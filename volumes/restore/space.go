package restore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"kineshim/internal/bytesize"
	"kineshim/volumes"
)

// reclaimTimeout limits the wait for the space of deleted copies. A running backup may still have them
// open, and some file systems free blocks in the background.
const reclaimTimeout = 2 * time.Minute

// demand is what extractions will add to one file system.
type demand struct {
	volumes.Disk
	// dir is the directory to name in an error.
	dir          string
	bytes, files int64
}

// demandOf returns a backup's size, minus what earlier attempts have left in its work directory.
func (x Extractor) demandOf(b volumes.Backup, work string) (demand, error) {
	dir := filepath.Dir(work)
	disk, err := volumes.DiskOf(dir)
	if err != nil {
		return demand{}, err
	}

	d := demand{Disk: disk, dir: dir, bytes: b.Bytes, files: b.Files}
	if x.Incremental && b.DiskBytes > 0 { // an older restic fills the holes
		d.bytes = b.DiskBytes
	}

	var s unix.Stat_t
	counted := map[uint64]bool{} // hard links
	err = filepath.WalkDir(work, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		if err := unix.Lstat(path, &s); err != nil || counted[s.Ino] {
			return err
		}
		if s.Nlink > 1 {
			counted[s.Ino] = true
		}
		d.bytes = max(0, d.bytes-s.Blocks*512)
		d.files = max(0, d.files-1)
		return nil
	})
	if errors.Is(err, fs.ErrNotExist) {
		return d, nil
	}
	return d, err
}

// check refuses to take the space that the datastore and the kubelet need.
func (d demand) check() error {
	reserve := volumes.ReserveBytes(d.Total)
	if d.bytes > 0 && d.Free < d.bytes+reserve {
		return fmt.Errorf("%s needs %s of free space, and a reserve of %s, but has %s: free some",
			d.dir, bytesize.Format(d.bytes), bytesize.Format(reserve), bytesize.Format(d.Free))
	}
	if d.files > 0 && !d.HasInodesFor(d.files) {
		return fmt.Errorf("%s has too few free inodes for %d files: delete some files", d.dir, d.files)
	}
	return nil
}

// ensureSpace requires that a backup fits, and deletes the kept copies if it only fits without them.
func (x Extractor) ensureSpace(ctx context.Context, b volumes.Backup, work string) error {
	d, err := x.demandOf(b, work)
	if err != nil || d.check() == nil {
		return err
	}

	d.Disk = x.Kept.AfterClear(d.Disk)
	if err := d.check(); err != nil {
		return err
	}

	fmt.Fprintln(x.Out, "Freeing the space of the backups' staged copies.")
	for began := time.Now(); ctx.Err() == nil; time.Sleep(time.Second) {
		clearErr := x.Kept.Clear()
		if d.Disk, err = volumes.DiskOf(d.dir); err != nil || d.check() == nil {
			return err
		}
		if time.Since(began) > reclaimTimeout {
			return errors.Join(d.check(), clearErr)
		}
	}
	return ctx.Err()
}

// checkSpace requires that an application fits, after some earlier claims.
func (r Restorer) checkSpace(earlier, app Application) error {
	totals := map[uint64]demand{}
	for _, it := range slices.Concat(earlier, app) {
		if it.installed {
			continue
		}
		work, err := r.workDir(it)
		if err != nil {
			return err
		}
		d, err := r.demandOf(it.Backup, work)
		if err != nil {
			return err
		}

		d.Disk = r.Kept.AfterClear(d.Disk)
		d.bytes += totals[d.Device].bytes
		d.files += totals[d.Device].files
		totals[d.Device] = d
		if err := d.check(); err != nil {
			return fmt.Errorf("%s: %w", it.Ref(), err)
		}
	}
	return nil
}
