package capture

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"
)

// keptPath has no device number, because a reboot may change that. The name is only a hint: adopt
// also works with the copy of another file.
func (r *run) keptPath(id fileID) string {
	return filepath.Join(r.Kept.Dir(r.KeepAs), strconv.FormatUint(id.inode, 10))
}

// canAdopt reports whether the file has a kept copy that this scan may use. A pause uses none, because
// the pods would wait while it is read from the disk.
func (s *scan) canAdopt(id fileID) bool {
	// Inode numbers repeat in btrfs subvolumes, and two files must never share a copy.
	if s.KeepAs == "" || s.frozen || s.staging.adopted[id.inode] {
		return false
	}

	var stat unix.Stat_t
	return unix.Lstat(s.keptPath(id), &stat) == nil && stat.Mode&unix.S_IFMT == unix.S_IFREG && stat.Nlink == 1
}

// adopt stages a file in its kept copy, which it compares in full. If that fails, as on a bad sector,
// it deletes the copy, and the caller starts a new one.
func (s *scan) adopt(ctx context.Context, h handle, f *file) (ok bool) {
	id := idOf(&f.stat)
	s.staging.adopted[id.inode] = true

	staged, err := os.OpenFile(s.keptPath(id), os.O_RDWR|unix.O_NOFOLLOW, 0)
	if err == nil {
		s.staging.copies[id] = staged
		if _, err = s.staging.update(ctx, h, f, 0, punchOrWrite); err == nil {
			return true
		}
		s.staging.drop(id)
	}

	if ctx.Err() == nil {
		_ = os.Remove(s.keptPath(id)) // keep tries again
	}
	return false
}

// punchOrWrite leaves a kept copy as sparse as a new one. Otherwise, the pause would read its zeros,
// and a restore would require space for them.
func punchOrWrite(staged *os.File, block []byte, offset int64) (int, error) {
	const punch = unix.FALLOC_FL_PUNCH_HOLE | unix.FALLOC_FL_KEEP_SIZE

	isZero := string(block) == string(zeros[:len(block)])
	if isZero && unix.Fallocate(int(staged.Fd()), punch, offset, int64(len(block))) == nil {
		return len(block), nil
	}
	return staged.WriteAt(block, offset)
}

// keep replaces the volume's kept copies with the staged ones.
func (s *scan) keep() error {
	if s.KeepAs == "" {
		return nil
	}
	dir := s.Kept.Dir(s.KeepAs)
	if !s.Kept.HasSpace() {
		return os.RemoveAll(dir)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return errors.Join(err, os.RemoveAll(dir))
	}

	toLink := map[string]*os.File{}
	for id, staged := range s.staging.copies {
		if !s.staging.reflinked[id] { // the next reflink writes no data either
			toLink[s.keptPath(id)] = staged
		}
	}

	entries, err := os.ReadDir(dir)
	for _, entry := range entries {
		path := filepath.Join(dir, entry.Name())
		if staged := toLink[path]; staged != nil && staged.Name() == path {
			delete(toLink, path) // it was adopted
		} else {
			err = errors.Join(err, os.RemoveAll(path))
		}
	}
	for path, staged := range toLink {
		unnamed := handle(staged.Fd()).path()
		err = errors.Join(err, unix.Linkat(unix.AT_FDCWD, unnamed, unix.AT_FDCWD, path, unix.AT_SYMLINK_FOLLOW))
	}
	return err
}
