package scrub

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"os"
	"regexp"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"kineshim/internal/damage"
	"kineshim/internal/record"
)

const (
	pageBytes   = 8 << 10
	sectorBytes = 512
	// stepBytes is how much is read between two pauses.
	stepBytes = 1 << 20
	// maxBlankPages limits how many are remembered for each file. Those that PostgreSQL has added but
	// not written yet come last.
	maxBlankPages = 64
)

var (
	zeros [pageBytes]byte
	// relationFile matches the files with the pages of tables and indexes, except temporary ones.
	relationFile = regexp.MustCompile(`^(global|base/\d+)/\d+(\.\d+)?$`)
)

// throttle pauses after every stepBytes, and reports the progress of a pass.
type throttle struct {
	run          *run
	step         string
	began        time.Time
	done, rested uint64
}

func (t *throttle) add(ctx context.Context, n int) error {
	if t.done += uint64(n); t.done-t.rested < stepBytes {
		return ctx.Err()
	}
	t.run.progress(t.step, t.done, max(t.done, t.run.totalBytes))
	err := t.run.pace.Rest(ctx, t.began)
	t.began, t.rested = time.Now(), t.done
	return err
}

// readFiles drops each file from the page cache and reads it from the disk, so that the other passes
// see what the disk returns. It finds I/O errors, and fills r.blank and r.newest.
func (r *run) readFiles(ctx context.Context) {
	root, err := os.OpenRoot(r.cfg.DataDir)
	if err != nil {
		r.note(damage.Files, "open the data directory", err)
		return
	}
	defer root.Close()
	var names []string
	_ = fs.WalkDir(root.FS(), ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil: // the base backup reports it, unless the directory has just been removed
		case d.IsDir() && (name == "pg_wal" || strings.HasPrefix(d.Name(), "pgsql_tmp")):
			return fs.SkipDir
		case d.Type().IsRegular():
			if info, err := d.Info(); err == nil && info.Size() > 0 {
				names = append(names, name)
				r.totalBytes += uint64(info.Size())
			}
		}
		return nil
	})
	t := &throttle{run: r, step: "reading files", began: time.Now()}
	buffer := make([]byte, stepBytes)
	for _, name := range names {
		if r.over(ctx) {
			return
		}
		err := damage.Confirm(ctx, damage.Files, func() error { return r.readFile(ctx, root, name, buffer, t) })
		if !errors.Is(err, fs.ErrNotExist) {
			r.note(r.scopeOf(name), "file "+name, err)
		}
	}
}

func (r *run) readFile(ctx context.Context, root *os.Root, name string, buffer []byte, t *throttle) error {
	f, err := openUncached(root, name)
	if err != nil {
		return err
	}
	defer f.Close()
	delete(r.blank, name)
	paged, highest := relationFile.MatchString(name), r.began.Redo
	for offset := int64(0); ; offset += int64(len(buffer)) {
		n, err := f.ReadAt(buffer, offset)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		for at := 0; paged && at+pageBytes <= n; at += pageBytes {
			page := (offset + int64(at)) / pageBytes
			if isZero(buffer[at:at+sectorBytes]) && len(r.blank[name]) < maxBlankPages {
				r.blank[name] = append(r.blank[name], page)
			}
			if lsn := pageLSN(buffer[at:]); lsn > highest {
				highest, r.newest[name] = lsn, page
			}
		}
		if err := t.add(ctx, n); err != nil || n < len(buffer) {
			return err
		}
	}
}

// openUncached opens a file and drops it from the page cache. Dirty pages stay, but they will
// overwrite what the disk has.
func openUncached(root *os.Root, name string) (*os.File, error) {
	f, err := root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	if err := unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// readPage reads a page again. It returns nil if the page no longer exists.
func (r *run) readPage(name string, page int64) ([]byte, error) {
	b := make([]byte, pageBytes)
	f, err := os.OpenInRoot(r.cfg.DataDir, name)
	if err == nil {
		defer f.Close()
		_, err = f.ReadAt(b, page*pageBytes)
	}
	switch {
	case errors.Is(err, fs.ErrNotExist) || errors.Is(err, io.EOF):
		return nil, nil
	case err != nil:
		return nil, err
	}
	return b, nil
}

// pageLSN returns the LSN with which every page begins (PostgreSQL, "Database Page Layout").
func pageLSN(page []byte) record.LSN {
	return record.LSN(binary.NativeEndian.Uint32(page))<<32 | record.LSN(binary.NativeEndian.Uint32(page[4:]))
}

func isZero(b []byte) bool { return bytes.Equal(b, zeros[:len(b)]) }
