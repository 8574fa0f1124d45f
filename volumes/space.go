package volumes

import (
	"errors"
	"io/fs"
	"path/filepath"

	"golang.org/x/sys/unix"

	"kineshim/internal/fsutil"
)

// Disk is a file system.
type Disk struct {
	fsutil.Usage
	Device uint64
}

// DiskOf returns the file system that has a directory, or in which it would be created.
func DiskOf(dir string) (Disk, error) {
	var s unix.Stat_t
	err := unix.Stat(dir, &s)
	for errors.Is(err, fs.ErrNotExist) && dir != filepath.Dir(dir) {
		dir = filepath.Dir(dir)
		err = unix.Stat(dir, &s)
	}
	if err != nil {
		return Disk{}, &fs.PathError{Op: "stat", Path: dir, Err: err}
	}

	usage, err := fsutil.SpaceOf(dir)
	return Disk{Usage: usage, Device: uint64(s.Dev)}, err
}

// HasInodesFor reports whether that many more files leave enough free inodes.
func (d Disk) HasInodesFor(files int64) bool {
	return d.Inodes == 0 || d.FreeInodes >= files+d.LowInodes()
}

// ReserveBytes returns the free space that staging and restores leave on a file system. It is above
// the levels at which application databases become read-only (11%, at most 2.3 GB), and at which
// k3s's kubelet evicts pods (5%).
func ReserveBytes(totalBytes int64) int64 {
	return max(min(totalBytes/100*15, 4<<30), totalBytes/100*7)
}
