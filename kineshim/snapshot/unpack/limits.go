package unpack

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"kineshim/internal/bytesize"
	"kineshim/internal/fsutil"
)

// Input that expands to more than maxRatio times its size is refused once it has produced ratioFrom
// bytes. Databases shrink by a factor of 3 to 50; etcd's preallocated WAL files, a few hundred MiB
// of zeros, much more.
const (
	maxRatio  = 500
	ratioFrom = 1 << 30
)

// maxReserve is the free space that is left on a disk, which may be PostgreSQL's too.
const maxReserve = 1 << 30

// refusal is an error that isn't caused by damaged input.
type refusal struct{ error }

func (x *extractor) fatal(err error) bool {
	_, refused := errors.AsType[refusal](err)
	return refused || x.ctx.Err() != nil
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// count returns a reader that adds to total, and enforces the ratio and the context. It repeats an
// error, since bufio's WriteTo drops one that came with data, and xz reports it only once.
func (x *extractor) count(r io.Reader, total *int64) io.Reader {
	var failed error
	return readerFunc(func(p []byte) (n int, err error) {
		if err := cmp.Or(failed, x.ctx.Err()); err != nil {
			return 0, err
		}
		if most := max(x.expanded, x.written); most > ratioFrom && most/maxRatio > x.read {
			return 0, refusal{fmt.Errorf("it expands to more than %d times its size: "+
				"if you trust it, unpack it first", maxRatio)}
		}
		n, failed = r.Read(p)
		*total += int64(n)
		return n, failed
	})
}

// capacityOf returns how much may be written to a directory. A variable, so that tests can lower it.
var capacityOf = func(dir string) (int64, error) {
	space, err := fsutil.SpaceOf(dir)
	if err != nil {
		return 0, err
	}
	capacity := space.Free - min(space.Free/4, maxReserve)
	var fs unix.Statfs_t
	var system unix.Sysinfo_t
	if err := errors.Join(unix.Statfs(dir, &fs), unix.Sysinfo(&system)); err != nil {
		return 0, err
	}
	if kind := uint32(fs.Type); kind == unix.TMPFS_MAGIC || kind == unix.RAMFS_MAGIC {
		capacity = min(capacity, int64(system.Totalram)*int64(system.Unit)/4) // it takes memory from the node
	}
	return capacity, nil
}

// spool copies a stream to an unlinked file.
func (x *extractor) spool(from io.Reader) (_ *os.File, size int64, err error) {
	noSpace := func(err error) error {
		return refusal{fmt.Errorf("unpack into %s: %w; name a directory on a disk with more free space, "+
			"as in: sudo TMPDIR=/other/disk shimctl", x.Dir, err)}
	}
	if x.capacity == 0 {
		if x.capacity, err = capacityOf(x.Dir); err != nil {
			return nil, 0, noSpace(err)
		}
	}
	f, err := fsutil.TempFile(x.Dir)
	if err != nil {
		return nil, 0, noSpace(err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, f.Close())
		}
	}()
	from = x.count(from, &x.written)
	for buf := make([]byte, 256<<10); ; {
		n, readErr := from.Read(buf)
		if x.written > x.capacity {
			return nil, 0, noSpace(fmt.Errorf("it needs more than the %s that can be spared there", bytesize.Format(x.capacity)))
		}
		if _, err := f.WriteAt(buf[:n], size); err != nil {
			return nil, 0, noSpace(err)
		}
		size += int64(n)
		if x.Progress != nil {
			x.Progress(x.written)
		}
		if readErr == io.EOF {
			return f, size, nil
		}
		if readErr != nil {
			return nil, 0, readErr
		}
	}
}
