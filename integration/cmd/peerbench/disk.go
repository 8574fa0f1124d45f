package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// diskBytes is the size of a disk. Its file is sparse.
	diskBytes = 32 << 30
	// In a block device's stat file, this field counts the written sectors.
	sectorsField, sectorBytes = 6, 512
	// writeBackEvery is the kernel's default vm.dirty_expire_centisecs.
	writeBackEvery = 30 * time.Second
)

// disk is a file system on a loop device, which counts all that one system writes, including the
// file system's journal. A process's own counter is far too high if the page cache uses large
// folios. It needs root.
type disk struct{ dir, device string }

// mountDisk mounts a new disk on a directory. Its file is beside that.
func mountDisk(dir string) (*disk, error) {
	image := dir + ".img"
	for _, command := range [][]string{
		{"truncate", "--size", fmt.Sprint(int64(diskBytes)), image},
		// Lazy initialization would write in the background.
		{"mkfs.ext4", "-q", "-E", "lazy_itable_init=0,lazy_journal_init=0", image},
		{"mount", "-o", "loop", image, dir},
	} {
		if out, err := exec.Command(command[0], command[1:]...).CombinedOutput(); err != nil {
			return nil, fmt.Errorf("create a disk that counts writes, which needs root: %s: %w: %s", command[0], err, out)
		}
	}
	device, err := exec.Command("findmnt", "--noheadings", "--output", "SOURCE", dir).Output()
	return &disk{dir: dir, device: filepath.Base(strings.TrimSpace(string(device)))}, err
}

// written returns the bytes so far, after writing out the page cache.
func (d *disk) written() (float64, error) {
	if err := exec.Command("sync", "--file-system", d.dir).Run(); err != nil {
		return 0, fmt.Errorf("sync %s: %w", d.dir, err)
	}
	stat, err := os.ReadFile(filepath.Join("/sys/block", d.device, "stat"))
	if err != nil {
		return 0, err
	}
	sectors, err := strconv.ParseFloat(strings.Fields(string(stat))[sectorsField], 64)
	return sectors * sectorBytes, err
}

// writeBack writes out dirty pages as the kernel's timer does. A sync would add a journal commit.
func (d *disk) writeBack() error {
	return filepath.WalkDir(d.dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			var fd int
			if fd, err = unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0); err == nil {
				err = errors.Join(unix.SyncFileRange(fd, 0, 0, unix.SYNC_FILE_RANGE_WRITE), unix.Close(fd))
			}
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
}

// unmount also releases the loop device, once the last process has exited.
func (d *disk) unmount() error { return exec.Command("umount", "--lazy", d.dir).Run() }
