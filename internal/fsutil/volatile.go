package fsutil

import (
	"errors"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// VolatileWarning returns a clause that explains why a member's data directory may not survive a
// reboot, and what to do; "" if nothing suggests that. The directory need not exist yet.
func VolatileWarning(dir string) string {
	var s unix.Statfs_t
	err := unix.Statfs(dir, &s)
	for errors.Is(err, unix.ENOENT) && dir != filepath.Dir(dir) {
		dir = filepath.Dir(dir)
		err = unix.Statfs(dir, &s)
	}
	if err != nil {
		return ""
	}
	return volatileWarning(uint32(s.Type))
}

func volatileWarning(magic uint32) string {
	const remedy = ", and then the member must be replaced: move data_dir to a persistent file system"
	switch magic {
	case unix.TMPFS_MAGIC:
		return "its data directory is on tmpfs, so a reboot erases its votes" + remedy
	case unix.RAMFS_MAGIC:
		return "its data directory is on ramfs, so a reboot erases its votes" + remedy
	case unix.OVERLAYFS_SUPER_MAGIC:
		// The upper layer may be on a disk, but then it usually belongs to a container.
		return "its data directory is on an overlay file system, so a reboot or a new container may erase its votes" +
			remedy
	}
	return ""
}
