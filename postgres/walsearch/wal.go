package walsearch

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"kineshim/internal/record"
)

// The layout of a WAL page (access/xlog_internal.h). A segment's first page has the long header.
const (
	pageBytes                    = 8 << 10
	addressAt                    = 8
	headerBytes, longHeaderBytes = 24, 40
)

// ErrGone is returned for WAL that can't be read, usually because a checkpoint has just recycled it.
var ErrGone = errors.New("the WAL since the last checkpoint can't be read")

// WAL is a server's pg_wal.
type WAL struct {
	Dir          string
	SegmentBytes uint64
	// Pause is called after each read. Its error ends the search.
	Pause func(bytes int) error
}

// read passes on the WAL without its page headers. It includes the page after the end, if that
// exists, since a standby's position excludes the record that it is replaying.
func (w WAL) read(from, end record.LSN, each func([]byte)) error {
	r := &pageReader{WAL: w}
	defer r.close()
	for at := from - from%pageBytes; at <= end+pageBytes; at += pageBytes {
		if !r.load(uint64(at)) {
			if at < end {
				return fmt.Errorf("%w at %s", ErrGone, at)
			}
			return nil
		}
		start := at + headerBytes
		if uint64(at)%w.SegmentBytes == 0 {
			start = at + longHeaderBytes
		}
		each(r.page[max(start, from)-at:])
		if err := w.Pause(pageBytes); err != nil {
			return err
		}
	}
	return nil
}

type pageReader struct {
	WAL
	segment *os.File
	page    [pageBytes]byte
}

// load reads the page at a position. It prefers the newest timeline, whose first segment begins with
// a copy of its parent's.
func (r *pageReader) load(at uint64) bool {
	if r.segment != nil && at%r.SegmentBytes != 0 {
		address, ok := r.readPage(at)
		return ok && (address == at || address == 0) // zeros follow a WAL switch
	}
	pattern := fmt.Sprintf("????????%08X%08X", at>>32, at%(1<<32)/r.SegmentBytes)
	names, _ := fs.Glob(os.DirFS(r.Dir), pattern) // the pattern is valid
	for _, name := range slices.Backward(names) {
		r.close()
		r.segment, _ = os.Open(filepath.Join(r.Dir, name)) // readPage fails then
		first := at - at%r.SegmentBytes
		if address, ok := r.readPage(first); ok && address == first {
			return at == first || r.load(at)
		}
	}
	return false
}

func (r *pageReader) readPage(at uint64) (address uint64, ok bool) {
	_, err := r.segment.ReadAt(r.page[:], int64(at%r.SegmentBytes))
	return binary.NativeEndian.Uint64(r.page[addressAt:]), err == nil
}

func (r *pageReader) close() {
	if r.segment != nil {
		r.segment.Close()
	}
}
