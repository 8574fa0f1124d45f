package capture

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"kineshim/volumes/freezer"
)

// access is a set of ways in which processes can write to a file.
type access uint8

const (
	appended access = 1 << iota
	opened
	mapped
)

// writers is keyed by inode number alone, because /proc and stat disagree about btrfs's devices. A
// match with another file system's inode only causes a needless copy.
type writers map[uint64]access

func findWriters(cgroups []freezer.Cgroup) (writers, error) {
	w := writers{}
	for _, c := range cgroups {
		pids, err := c.Processes()
		for _, pid := range pids {
			err = errors.Join(err, w.addMapped("/proc/"+pid), w.addOpen("/proc/"+pid))
		}
		if err != nil {
			return nil, fmt.Errorf("list the pods' open files: %w", err)
		}
	}
	return w, nil
}

// addMapped doesn't use procfs.ProcMaps, which ignores read errors, so that a writer could be missed. In
// a 32-bit program, that also fails on 64-bit addresses and inodes.
func (w writers) addMapped(process string) error {
	maps, err := os.ReadFile(process + "/maps")
	for line := range strings.Lines(string(maps)) {
		fields := strings.Fields(line) // addresses, permissions, offset, device, inode, path
		if len(fields) > 4 && fields[1][1] == 'w' && fields[1][3] == 's' {
			inode, err := strconv.ParseUint(fields[4], 10, 64)
			if err != nil {
				return err
			}
			w[inode] |= mapped
		}
	}
	return unlessGone(err)
}

func (w writers) addOpen(process string) error {
	fds, err := os.ReadDir(process + "/fd")
	for _, fd := range fds {
		// The file may be on an NFS server that is down. One that can't be examined is closed, or
		// is outside the volume, or fails the scan.
		var stat unix.Statx_t
		err := unix.Statx(unix.AT_FDCWD, process+"/fd/"+fd.Name(), unix.AT_STATX_DONT_SYNC,
			unix.STATX_TYPE|unix.STATX_INO, &stat)
		if err != nil || stat.Mode&unix.S_IFMT != unix.S_IFREG {
			continue
		}
		var position, flags int64
		info, err := os.ReadFile(process + "/fdinfo/" + fd.Name())
		if err == nil {
			_, err = fmt.Sscanf(string(info), "pos: %d\nflags: %o", &position, &flags)
		}
		switch {
		case unlessGone(err) != nil:
			return err
		case flags&unix.O_APPEND != 0:
			w[stat.Ino] |= appended
		case flags&unix.O_ACCMODE != unix.O_RDONLY:
			w[stat.Ino] |= opened
		}
	}
	return unlessGone(err)
}

func unlessGone(err error) error {
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ESRCH) {
		return nil
	}
	return err
}
