// Package landlock hides a directory from programs that this process starts as its own user.
//
// Landlock (landlock(7), Linux 5.13) lets an unprivileged process irrevocably give up access to
// files, for itself and its children. Its rules can only allow; everything else is denied. So this
// package allows everything beside the hidden directory and beside the directories above it.
// Anything created directly in one of those later, such as a new directory in /, remains
// inaccessible.
//
// go-landlock doesn't fit. Its Restrict methods confine every thread of the process. Its
// NewRulesetFD follows symbolic links when it opens a rule's path, so a confined program that
// swapped an allowed directory for a link could expose the hidden one to the next program.
package landlock

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// The versions of Landlock's interface that matter here: before abiRefer, files can't be moved or
// linked from one directory to another; before abiTruncate, truncating can't be restricted; from
// abiScope on, signals can be restricted.
const (
	abiRefer    = 2
	abiTruncate = 3
	abiScope    = 6
)

const (
	// ofFiles are the access rights for a file, and ofDirectories those that only directories have.
	// Execution is not restricted.
	ofFiles       = unix.LANDLOCK_ACCESS_FS_READ_FILE | unix.LANDLOCK_ACCESS_FS_WRITE_FILE
	ofDirectories = unix.LANDLOCK_ACCESS_FS_READ_DIR | unix.LANDLOCK_ACCESS_FS_REMOVE_DIR |
		unix.LANDLOCK_ACCESS_FS_REMOVE_FILE |
		unix.LANDLOCK_ACCESS_FS_MAKE_CHAR | unix.LANDLOCK_ACCESS_FS_MAKE_DIR | unix.LANDLOCK_ACCESS_FS_MAKE_REG |
		unix.LANDLOCK_ACCESS_FS_MAKE_SOCK |
		unix.LANDLOCK_ACCESS_FS_MAKE_FIFO | unix.LANDLOCK_ACCESS_FS_MAKE_BLOCK | unix.LANDLOCK_ACCESS_FS_MAKE_SYM |
		unix.LANDLOCK_ACCESS_FS_REFER
)

// ErrUnsupported: the kernel has no Landlock, too old a version, or has it disabled.
var ErrUnsupported = errors.New("this kernel has no usable Landlock")

// Supported reports whether Hide can work.
func Supported() bool { return version() >= abiRefer }

func version() int {
	v, _, errno := unix.Syscall(unix.SYS_LANDLOCK_CREATE_RULESET, 0, 0, unix.LANDLOCK_CREATE_RULESET_VERSION)
	if errno != 0 {
		return 0
	}
	return int(v)
}

// Hide hides a directory, except for some of its contents, from the calling thread and all
// processes that it starts afterwards. They also can't trace processes outside, nor, from Linux
// 6.12 on, send them signals. The caller must lock its goroutine to the thread and never unlock it,
// so that the thread exits with the goroutine. The process must have no_new_privs set.
func Hide(dir string, except []string) error {
	real, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return fmt.Errorf("hide %s: %w", dir, err)
	}
	abi := version()
	if abi < abiRefer {
		return ErrUnsupported
	}
	files := uint64(ofFiles)
	if abi >= abiTruncate {
		files |= unix.LANDLOCK_ACCESS_FS_TRUNCATE
	}
	attributes := unix.LandlockRulesetAttr{Handled_access_fs: files | ofDirectories}
	size := unsafe.Sizeof(attributes.Handled_access_fs)
	if abi >= abiScope {
		attributes.Scoped, size = unix.LANDLOCK_SCOPE_SIGNAL, unsafe.Offsetof(attributes.Quiet_access_fs)
	}
	fd, _, errno := unix.Syscall(unix.SYS_LANDLOCK_CREATE_RULESET, uintptr(unsafe.Pointer(&attributes)), size, 0)
	if errno != 0 {
		return fmt.Errorf("landlock_create_ruleset: %w", errno)
	}
	r := ruleset{int(fd), files}
	defer unix.Close(r.fd)
	if err := r.allowBeside("/", real); err != nil {
		return err
	}
	for _, path := range except {
		if err := r.allow(path); err != nil {
			return err
		}
	}
	if _, _, errno := unix.Syscall(unix.SYS_LANDLOCK_RESTRICT_SELF, uintptr(r.fd), 0, 0); errno != 0 {
		return fmt.Errorf("landlock_restrict_self: %w", errno)
	}
	return nil
}

type ruleset struct {
	fd    int
	files uint64 // the rights to a file
}

// allowBeside allows everything in dir, which is above the hidden directory, except that directory.
func (r ruleset) allowBeside(dir, hidden string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return fmt.Errorf("hide %s: %w", hidden, err)
	}
	for _, e := range entries {
		switch path := filepath.Join(dir, e.Name()); {
		case path == hidden:
			continue
		case strings.HasPrefix(hidden, path+"/"):
			err = r.allowBeside(path, hidden)
		default:
			err = r.allow(path)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// allow allows everything that can be done with the file, or below the directory. It ignores a
// symbolic link, whose target has rules of its own.
func (r ruleset) allow(path string) error {
	fd, err := unix.Open(path, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if errors.Is(err, unix.ENOENT) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("open %s: %w", path, err)
	}
	defer unix.Close(fd)
	var st unix.Statx_t
	// Don't contact a file server: if it is down, no program could start.
	if err := unix.Statx(fd, "", unix.AT_EMPTY_PATH|unix.AT_STATX_DONT_SYNC, unix.STATX_TYPE, &st); err != nil {
		return fmt.Errorf("stat %s: %w", path, err)
	}
	rule := unix.LandlockPathBeneathAttr{Allowed_access: r.files, Parent_fd: int32(fd)}
	switch st.Mode & unix.S_IFMT {
	case unix.S_IFLNK:
		return nil
	case unix.S_IFDIR:
		rule.Allowed_access |= ofDirectories
	}
	_, _, errno := unix.Syscall6(unix.SYS_LANDLOCK_ADD_RULE, uintptr(r.fd), unix.LANDLOCK_RULE_PATH_BENEATH,
		uintptr(unsafe.Pointer(&rule)), 0, 0, 0)
	if errno != 0 {
		return fmt.Errorf("landlock_add_rule %s: %w", path, errno)
	}
	return nil
}
