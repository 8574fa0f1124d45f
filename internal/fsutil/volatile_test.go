package fsutil

import (
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"kineshim/testkit/testenv"
)

func TestVolatileWarning_ByFileSystem(t *testing.T) {
	for magic, want := range map[uint32]string{
		unix.TMPFS_MAGIC: "tmpfs", unix.RAMFS_MAGIC: "ramfs", unix.OVERLAYFS_SUPER_MAGIC: "overlay",
		unix.EXT4_SUPER_MAGIC: "", unix.BTRFS_SUPER_MAGIC: "",
	} {
		if got := volatileWarning(magic); !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%#x: %q, want %q", magic, got, want)
		}
	}
}

func TestVolatileWarning_DirectoryThatDoesNotExistYet(t *testing.T) {
	if VolatileWarning("/dev/shm") == "" {
		testenv.Lacks(t, "a tmpfs at /dev/shm")
	}
	if got := VolatileWarning("/dev/shm/kineshim-missing/cluster"); !strings.Contains(got, "tmpfs") {
		t.Errorf("%q", got)
	}
}
