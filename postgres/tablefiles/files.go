package tablefiles

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"

	"kineshim/postgres/pgpage"
)

const (
	// segmentPages is the size of each of a fork's files, except the last.
	segmentPages = 1 << 30 / pgpage.Size
	// stepBytes is the size of one read.
	stepBytes = 1 << 20
)

// The forks have PostgreSQL's numbers.
const mainFork, freeSpaceFork, visibilityFork = 0, 1, 2

var forkSuffixes = []string{"", "_fsm", "_vm"}

// fileOf returns the file that has a block.
func fileOf(first string, fork int, block uint32) string {
	name := first + forkSuffixes[fork]
	if block < segmentPages {
		return name
	}
	return fmt.Sprintf("%s.%d", name, block/segmentPages)
}

func (c *Checker) open(name string) (*os.File, error) {
	return os.OpenFile(filepath.Join(c.DataDir, name), os.O_RDONLY|syscall.O_NONBLOCK|syscall.O_NOFOLLOW, 0)
}

// Empty reports whether a file is known to be missing or empty, as those of a dropped relation are.
func (c *Checker) Empty(name string) bool {
	info, err := os.Stat(filepath.Join(c.DataDir, name))
	return errors.Is(err, fs.ErrNotExist) || (err == nil && info.Size() == 0)
}

// ReadFile passes a file's content to each, in steps. Unless Cached is set, it reads from the disk.
// Dirty pages come from the page cache in any case, but they will overwrite what the disk has.
func (c *Checker) ReadFile(name string, each func([]byte) error) error {
	f, err := c.open(name)
	if err != nil {
		return err
	}
	defer f.Close()

	if !c.Cached {
		if err := unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED); err != nil {
			return err
		}
	}
	if c.buffer == nil {
		c.buffer = make([]byte, stepBytes)
	}

	for offset := int64(0); ; offset += stepBytes {
		n, err := f.ReadAt(c.buffer, offset)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		if err := each(c.buffer[:n]); err != nil {
			return err
		}
		if err := c.Pause(n); err != nil || n < stepBytes {
			return err
		}
	}
}

// readPage returns nil if the page doesn't exist.
func (c *Checker) readPage(first string, fork int, block uint32) (*pgpage.Page, error) {
	p := new(pgpage.Page)
	f, err := c.open(fileOf(first, fork, block))
	if err == nil {
		defer f.Close()
		_, err = f.ReadAt(p[:], int64(block%segmentPages)*pgpage.Size)
	}

	switch {
	case errors.Is(err, fs.ErrNotExist) || errors.Is(err, io.EOF):
		return nil, nil
	case err != nil:
		return nil, err
	}
	return p, nil
}
