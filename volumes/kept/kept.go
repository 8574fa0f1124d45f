// Package kept stores the staged copies of busy files from one backup to the next, which then only
// writes the blocks that have changed.
//
// The copies are a cache. They are never synced, and may contain anything. Any process may delete them
// at any time without a lock, because a running backup only uses its open descriptors.
package kept

import (
	"errors"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"kineshim/volumes"
)

// Store has a directory of copies for each claim. The zero value is always empty.
type Store struct{ dir string }

// In returns a server's store. It is among the work directories, which may be on a disk of their own.
func In(stateDir string) Store { return Store{filepath.Join(stateDir, "work", DirName)} }

// DirName is the name of the store's directory.
const DirName = "kept"

// Dir returns the directory for a claim's copies, which may not exist.
func (s Store) Dir(uid string) string { return filepath.Join(s.dir, url.PathEscape(uid)) }

// HasSpace reports whether the disk can afford the copies that are on it. It requires twice the
// reserve, so that they are gone before anything else runs short.
func (s Store) HasSpace() bool {
	disk, err := volumes.DiskOf(s.dir)
	return err == nil && disk.Free >= 2*volumes.ReserveBytes(disk.Total) && disk.HasInodesFor(3*disk.LowInodes())
}

// Trim deletes all copies if space is short.
func (s Store) Trim() error {
	if s.HasSpace() {
		return nil
	}
	return s.Clear()
}

// Clear deletes all copies.
func (s Store) Clear() error { return s.Retain(nil) }

// Retain deletes the copies of all other claims.
func (s Store) Retain(uids []string) error {
	entries, err := os.ReadDir(s.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}

	for _, entry := range entries {
		dir := filepath.Join(s.dir, entry.Name())
		if !slices.ContainsFunc(uids, func(uid string) bool { return s.Dir(uid) == dir }) {
			err = errors.Join(err, os.RemoveAll(dir))
		}
	}
	return err
}

// IsEmpty reports whether there are no copies.
func (s Store) IsEmpty() bool { return len(s.copies()) == 0 }

// AfterClear returns a disk's usage without the copies that are on it.
func (s Store) AfterClear(disk volumes.Disk) volumes.Disk {
	for _, stat := range s.copies() {
		if uint64(stat.Dev) == disk.Device {
			disk.Free += stat.Blocks * 512
			disk.FreeInodes = min(disk.FreeInodes+1, disk.Inodes)
		}
	}
	return disk
}

// copies skips what it can't examine, such as a copy that is deleted meanwhile.
func (s Store) copies() (all []unix.Stat_t) {
	_ = filepath.WalkDir(s.dir, func(path string, entry fs.DirEntry, err error) error {
		var stat unix.Stat_t
		if err == nil && entry.Type().IsRegular() && unix.Lstat(path, &stat) == nil {
			all = append(all, stat)
		}
		return nil
	})
	return all
}
