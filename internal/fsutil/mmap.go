package fsutil

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"syscall"
)

// ErrNoMmap means that a file system can't hold a Raft log.
var ErrNoMmap = errors.New("its file system doesn't support shared memory mapping (mmap), which the Raft log needs: " +
	"use a directory on a local disk, not on a FUSE pool such as mergerfs, or on a network share")

// CheckMmap returns ErrNoMmap if that is known of the directory, or of its nearest parent that exists.
func CheckMmap(dir string) error {
	f, err := TempFile(dir)
	if errors.Is(err, fs.ErrNotExist) && filepath.Dir(dir) != dir {
		return CheckMmap(filepath.Dir(dir))
	}
	if err != nil { // whatever writes there next reports it
		return nil
	}
	defer f.Close()
	mapped, err := syscall.Mmap(int(f.Fd()), 0, 1, syscall.PROT_READ, syscall.MAP_SHARED)
	if errors.Is(err, syscall.ENODEV) {
		return fmt.Errorf("%s: %w", dir, ErrNoMmap)
	}
	if err != nil {
		return nil
	}
	return syscall.Munmap(mapped)
}
