package volumes

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// ErrLink means that a volume's path has a symbolic link below the storage directory. A pod may have
// created that link.
var ErrLink = errors.New("it is a symbolic link. Links aren't followed")

// Split returns the innermost storage directory that a path is below, and the rest of the path.
func (h Host) Split(path string) (storage, below string, err error) {
	for _, dir := range h.Allowed {
		if rest, ok := strings.CutPrefix(filepath.Clean(path), dir+"/"); ok && len(dir) > len(storage) {
			storage = dir
			below = rest
		}
	}
	if storage == "" {
		return "", "", &fs.PathError{Op: "open", Path: path, Err: h.notAllowed()}
	}
	return storage, below, nil
}

// OpenParent opens the directory that contains a volume. It follows no link below the storage directory.
func (h Host) OpenParent(path string) (*os.File, error) {
	storage, below, err := h.Split(path)
	if err != nil {
		return nil, err
	}
	dir, err := os.OpenFile(storage, os.O_RDONLY|unix.O_DIRECTORY, 0)
	for name := range strings.SplitSeq(filepath.Dir(below), "/") {
		if err != nil {
			break
		}
		parent := dir
		dir, err = openStep(parent, name)
		parent.Close()
	}

	if errors.Is(err, ErrLink) {
		return nil, fmt.Errorf("%w. If you created the link, add its path to %s on %s", err, AllowedFile, h.Server)
	}
	return dir, err
}

// Open opens a volume's directory, like OpenParent.
func (h Host) Open(path string) (*os.File, error) {
	parent, err := h.OpenParent(path)
	if err != nil {
		return nil, err
	}
	defer parent.Close()

	dir, err := openStep(parent, filepath.Base(filepath.Clean(path)))
	if errors.Is(err, ErrLink) {
		return nil, fmt.Errorf("%w. On %s, stop the volume's pods, delete the link, and move the directory to its "+
			"place. If the files must stay on another disk, bind-mount them there instead, also in /etc/fstab", err, h.Server)
	}
	return dir, err
}

// openStep is OpenIn, but distinguishes a link from a file, because their remedies differ.
func openStep(parent *os.File, name string) (*os.File, error) {
	dir, err := OpenIn(parent, name)
	if !errors.Is(err, unix.ENOTDIR) {
		return dir, err
	}

	var s unix.Stat_t
	statErr := unix.Fstatat(int(parent.Fd()), name, &s, unix.AT_SYMLINK_NOFOLLOW)
	if statErr == nil && s.Mode&unix.S_IFMT == unix.S_IFLNK {
		return nil, &fs.PathError{Op: "open", Path: filepath.Join(parent.Name(), name), Err: ErrLink}
	}
	return nil, err
}

// OpenIn opens a subdirectory, unless it is a link.
func OpenIn(parent *os.File, name string) (*os.File, error) {
	path := filepath.Join(parent.Name(), name)
	fd, err := unix.Openat(int(parent.Fd()), name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	return os.NewFile(uintptr(fd), path), nil
}

// Identify describes an opened directory by its inode and birth time, without a generation. Unlike the
// device number, those survive a reboot, and a pod can't change them.
func (h Host) Identify(dir *os.File) (Source, error) {
	var s unix.Statx_t
	if err := unix.Statx(int(dir.Fd()), "", unix.AT_EMPTY_PATH, unix.STATX_INO|unix.STATX_BTIME, &s); err != nil {
		return Source{}, &fs.PathError{Op: "statx", Path: dir.Name(), Err: err}
	}
	id := fmt.Sprint(s.Ino)
	if s.Mask&unix.STATX_BTIME != 0 {
		id += fmt.Sprintf("@%d.%09d", s.Btime.Sec, s.Btime.Nsec)
	}
	return Source{Server: h.Server, Path: dir.Name(), Directory: id}, nil
}
