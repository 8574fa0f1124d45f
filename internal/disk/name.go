package disk

import (
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Name returns a directory with the name of its block device, as in the kernel's log. File systems such
// as btrfs and ZFS don't name one.
func Name(dir string) string {
	var st unix.Stat_t
	if unix.Stat(dir, &st) != nil {
		return dir
	}
	dev := uint64(st.Dev) // 32 bits on some processors
	link, err := os.Readlink(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(dev), unix.Minor(dev)))
	if err != nil {
		return dir
	}
	return fmt.Sprintf("%s on /dev/%s", dir, filepath.Base(link))
}
