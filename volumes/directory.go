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

// AllowedFile lists storage directories besides k3s's, one on each line. It isn't a cluster setting,
// because the daemon's user can change those.
const AllowedFile = "/etc/kineshim-volumes.conf"

// ErrNotAllowed means that a path isn't below a storage directory.
var ErrNotAllowed = errors.New("it isn't below a storage directory: add its parent to " + AllowedFile)

func readAllowed(path string) (dirs []string, err error) {
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for line := range strings.Lines(string(text)) {
		switch line = strings.TrimSpace(line); {
		case line == "" || line[0] == '#':
		case !filepath.IsAbs(line) || filepath.Clean(line) == "/":
			return nil, fmt.Errorf("%s: %q must be an absolute path, and not /", path, line)
		default:
			dirs = append(dirs, filepath.Clean(line))
		}
	}
	return dirs, err
}

// Split returns the innermost storage directory that a path is below, and the rest of the path.
func (h Host) Split(path string) (storage, below string, err error) {
	for _, dir := range h.Allowed {
		if rest, ok := strings.CutPrefix(filepath.Clean(path), dir+"/"); ok && len(dir) > len(storage) {
			storage = dir
			below = rest
		}
	}
	if storage == "" {
		return "", "", &fs.PathError{Op: "open", Path: path, Err: ErrNotAllowed}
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
		dir, err = OpenIn(parent, name)
		parent.Close()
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
	return OpenIn(parent, filepath.Base(filepath.Clean(path)))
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
