package capture

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"kineshim/internal/bytesize"
	"kineshim/internal/fsutil"
	"kineshim/volumes"
)

const (
	blockBytes = 128 << 10
	// A reflink waits for the file's dirty pages to reach the disk, so it only pays for large files.
	reflinkBytes = 256 << 20
)

var zeros [blockBytes]byte

// staging holds copies of files. Unless they are kept, they have no names, so the kernel frees them
// however we exit.
type staging struct {
	dir          string
	copies       map[fileID]*os.File
	live, staged [blockBytes]byte

	reflinked map[fileID]bool
	adopted   map[uint64]bool // the inode numbers whose kept copies have been used
}

func newStaging(dir string) *staging {
	return &staging{dir: dir, copies: map[fileID]*os.File{}, reflinked: map[fileID]bool{}, adopted: map[uint64]bool{}}
}

// update makes the copy equal to the file from an offset on, and reports whether it may have
// differed. It writes only the blocks that differ, which also keeps holes.
func (s *staging) update(ctx context.Context, h handle, f *file, from int64,
	write func(staged *os.File, block []byte, offset int64) (int, error)) (differed bool, err error) {
	source, err := h.open()
	if err != nil {
		return false, err
	}
	defer source.Close()
	staged := s.copies[idOf(&f.stat)]
	if staged == nil {
		// Even a reflink needs the space, once the application rewrites the file.
		if err := s.checkSpace(f.allocatedBytes()); err != nil {
			return false, err
		}
		if staged, err = os.OpenFile(s.dir, os.O_RDWR|unix.O_TMPFILE, 0o600); err != nil {
			return false, err
		}
		s.copies[idOf(&f.stat)] = staged
		differed = true
	}
	if err := staged.Truncate(f.stat.Size); err != nil {
		return false, err
	}
	if f.stat.Size-from >= reflinkBytes && unix.IoctlFileClone(int(staged.Fd()), int(source.Fd())) == nil {
		s.reflinked[idOf(&f.stat)] = true
		return true, nil
	}
	err = s.compare(ctx, source, f, from, func(block []byte, offset int64) error {
		differed = true
		if err := s.checkSpace(blockBytes); err != nil {
			return err
		}
		_, err := write(staged, block, offset)
		return err
	})
	return differed, err
}

// compare calls differs with each block of source that differs from f's copy. It skips the
// holes that both have.
func (s *staging) compare(ctx context.Context, source *os.File, f *file, from int64,
	differs func(block []byte, offset int64) error) error {
	staged := s.copies[idOf(&f.stat)]
	for offset := from; offset < f.stat.Size && ctx.Err() == nil; {
		size := min(blockBytes, f.stat.Size-offset)
		n, err := source.ReadAt(s.live[:size], offset)
		if err != nil && err != io.EOF { // it may have been truncated
			return err
		}
		if _, err := staged.ReadAt(s.staged[:size], offset); err != nil {
			return err
		}
		if !bytes.Equal(s.live[:n], s.staged[:size]) {
			if err := differs(s.live[:n], offset); err != nil {
				return err
			}
		}

		// Only zeros suggest a hole. Asking isn't free: ZFS first writes the file's dirty data.
		offset += blockBytes
		if bytes.Equal(s.live[:n], zeros[:]) {
			offset = min(nextData(source, offset), nextData(staged, offset))
		}
	}
	return ctx.Err()
}

// nextData returns the end of the hole at offset. It returns offset if it finds no hole there.
func nextData(f *os.File, offset int64) int64 {
	next, err := f.Seek(offset, unix.SEEK_DATA)
	if errors.Is(err, unix.ENXIO) {
		next, err = f.Seek(0, io.SeekEnd)
	}
	if err != nil {
		return offset
	}
	return max(next, offset)
}

// checkSpace returns ErrNoSpace if writing size bytes would use the disk's reserve.
func (s *staging) checkSpace(size int64) error {
	space, err := fsutil.SpaceOf(s.dir)
	if err != nil {
		return err
	}
	if missing := size + volumes.ReserveBytes(space.Total) - space.Free; missing > 0 {
		return fmt.Errorf("%w: free at least %s more in %s, or mount another disk there",
			ErrNoSpace, bytesize.Format(missing), s.dir)
	}
	if space.FreeInodes < 2*space.LowInodes() {
		return fmt.Errorf("%w: %s has only %d free inodes; delete some files", ErrNoSpace, s.dir, space.FreeInodes)
	}
	return nil
}

func (s *staging) drop(id fileID) {
	s.copies[id].Close()
	delete(s.copies, id)
}

func (s *staging) keepOnly(files map[fileID]*file) {
	for id := range s.copies {
		if f := files[id]; f == nil || !f.is(unix.S_IFREG) {
			s.drop(id)
		}
	}
}
