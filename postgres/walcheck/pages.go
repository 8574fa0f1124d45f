package walcheck

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/bits"
	"slices"

	"kineshim/internal/damage"
	"kineshim/internal/record"
	"kineshim/postgres/timelines"
)

// readBytes is the most that is read at once.
const readBytes = 32 * PageBytes

// The fields of a page's header. A segment's first page has the long one.
const (
	flagsAt, timelineAt, addressAt, remainingAt = 2, 4, 8, 16
	systemIDAt, segmentBytesAt, pageBytesAt     = 24, 32, 36
	shortHeaderBytes, longHeaderBytes           = 24, 40

	continuesRecord, hasLongHeader = 0x1, 0x2
)

// pageFormat has what differs between major versions: XLOG_PAGE_MAGIC, XLP_FIRST_IS_OVERWRITE_CONTRECORD
// and XLP_ALL_FLAGS from xlog_internal.h.
type pageFormat struct{ magic, abandonsRecord, allFlags uint16 }

// pageFormats are by major version. Look up all three values for a new one: 19 renumbers the flags.
var pageFormats = map[int]pageFormat{
	14: {magic: 0xd10d, abandonsRecord: 0x8, allFlags: 0xf},
	15: {magic: 0xd110, abandonsRecord: 0x8, allFlags: 0xf},
	16: {magic: 0xd113, abandonsRecord: 0x8, allFlags: 0xf},
	17: {magic: 0xd116, abandonsRecord: 0x8, allFlags: 0xf},
	18: {magic: 0xd118, abandonsRecord: 0x8, allFlags: 0xf},
}

type page []byte

func (p page) has(flags uint16) bool { return binary.NativeEndian.Uint16(p[flagsAt:])&flags != 0 }
func (p page) field(at int) uint32   { return binary.NativeEndian.Uint32(p[at:]) }
func (p page) remaining() uint64     { return uint64(p.field(remainingAt)) }

func (p page) headerBytes() uint64 {
	if p.has(hasLongHeader) {
		return longHeaderBytes
	}
	return shortHeaderBytes
}

// pageReader reads pages in ascending order.
type pageReader struct {
	WAL
	format pageFormat
	end    uint64
	// names has the files in the directory, in order.
	names []string
	// candidates has the timelines that have a history file, newest first.
	candidates []uint32

	// file is the open segment, with its name and that name's timeline.
	file     fs.File
	name     string
	timeline uint32
	// buffer has the pages from bufferAt on.
	buffer   []byte
	bufferAt uint64
	// pageTimeline is the one in the last page's header.
	pageTimeline uint32
}

func newPageReader(w WAL, from, end uint64) (*pageReader, error) {
	format, known := pageFormats[w.Major]
	if !known {
		return nil, fmt.Errorf("can't read the WAL of PostgreSQL %d", w.Major)
	}
	validSegments := w.SegmentBytes >= PageBytes && w.SegmentBytes <= 1<<30 && bits.OnesCount64(w.SegmentBytes) == 1
	if !validSegments || from%Alignment != 0 {
		return nil, fmt.Errorf("can't read WAL from %s in segments of %d bytes", record.LSN(from), w.SegmentBytes)
	}
	entries, err := fs.ReadDir(w.Dir, ".")
	if err != nil {
		return nil, err
	}

	r := &pageReader{WAL: w, format: format, end: end, timeline: 1, pageTimeline: 1}
	for _, entry := range entries {
		r.names = append(r.names, entry.Name())
		timeline, err := timelines.TimelineOfFile(entry.Name())
		if err == nil && entry.Name()[8:] == ".history" {
			r.candidates = append(r.candidates, timeline)
		}
	}
	slices.Reverse(r.candidates)
	return r, nil
}

// read returns the page that contains a position, if its header is valid.
func (r *pageReader) read(ctx context.Context, at uint64) (page, error) {
	at -= at % PageBytes
	if at >= r.bufferAt+uint64(len(r.buffer)) {
		if err := ctx.Err(); err != nil {
			return nil, err
		}

		err := r.fill(at)
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, io.EOF) || damage.IsSymptom(err) {
			return nil, invalid("the file is missing, truncated or unreadable")
		}
		if err != nil {
			return nil, err
		}
	}

	p := page(r.buffer[at-r.bufferAt:][:PageBytes])
	if !r.isValid(p, at) {
		return nil, invalid("invalid page header")
	}
	r.pageTimeline = p.field(timelineAt)
	return p, nil
}

func (r *pageReader) isValid(p page, at uint64) bool {
	hasMagic := binary.NativeEndian.Uint16(p) == r.format.magic
	inPlace := binary.NativeEndian.Uint64(p[addressAt:]) == at
	inHistory := p.field(timelineAt) >= r.pageTimeline && p.field(timelineAt) <= r.newestTimeline()
	if !hasMagic || !inPlace || !inHistory || p.has(^r.format.allFlags) {
		return false
	}

	if at%r.SegmentBytes != 0 {
		return !p.has(hasLongHeader)
	}
	sameLayout := uint64(p.field(segmentBytesAt)) == r.SegmentBytes && p.field(pageBytesAt) == PageBytes
	return p.has(hasLongHeader) && sameLayout && binary.NativeEndian.Uint64(p[systemIDAt:]) == r.SystemID
}

// newestTimeline is the highest one that recovery may accept. The first one has no history file.
func (r *pageReader) newestTimeline() uint32 {
	if len(r.candidates) == 0 {
		return 1
	}
	return r.candidates[0]
}

// fill reads at least the page that starts at a position.
func (r *pageReader) fill(at uint64) error {
	offset := at % r.SegmentBytes
	if r.file == nil || at/r.SegmentBytes != r.bufferAt/r.SegmentBytes {
		if err := r.open(record.LSN(at)); err != nil {
			return err
		}
	}

	size := int(min(readBytes, r.SegmentBytes-offset, roundUp(r.end-at, PageBytes)))
	buffer := slices.Grow(r.buffer[:0], size)[:size]
	n, err := r.file.(io.ReaderAt).ReadAt(buffer, int64(offset))
	if n < PageBytes {
		return err
	}

	r.buffer, r.bufferAt = buffer[:n-n%PageBytes], at // an error recurs at the page that has caused it
	return nil
}

// open chooses a segment's file as recovery does: that of the newest timeline, which begins with a
// copy of its parent's, and never one of an older timeline than before.
func (r *pageReader) open(at record.LSN) (err error) {
	for _, timeline := range r.candidates {
		if _, exists := slices.BinarySearch(r.names, timelines.WALName(timeline, at, r.SegmentBytes)); exists {
			r.timeline = max(r.timeline, timeline)
			break
		}
	}

	r.close()
	r.name = timelines.WALName(r.timeline, at, r.SegmentBytes)
	r.file, err = r.Dir.Open(r.name)
	return err
}

func (r *pageReader) close() {
	if r.file != nil {
		r.file.Close()
	}
}
