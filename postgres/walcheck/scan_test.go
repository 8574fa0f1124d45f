package walcheck

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io/fs"
	"slices"
	"syscall"
	"testing"
	"testing/fstest"

	"kineshim/internal/record"
	"kineshim/postgres/pgexec"
	"kineshim/postgres/timelines"
)

// The tests of package replication read WAL that PostgreSQL has written. These reach the rare layouts.

const segmentBytes, major = 4 * PageBytes, 17

// writer builds WAL that begins at position 0.
type writer struct {
	wal []byte
	// starts and ends have the positions of the complete records.
	starts, ends []record.LSN
}

func (w *writer) position() record.LSN { return record.LSN(len(w.wal)) }

func (w *writer) pad(unit uint64) {
	w.wal = append(w.wal, make([]byte, roundUp(uint64(len(w.wal)), unit)-uint64(len(w.wal)))...)
}

// beginPage writes a header if the position is the start of a page.
func (w *writer) beginPage(flags uint16, remaining int) {
	if len(w.wal)%PageBytes != 0 {
		return
	}

	header := make([]byte, longHeaderBytes)
	if len(w.wal)%segmentBytes == 0 {
		flags |= hasLongHeader
	}
	binary.NativeEndian.PutUint16(header, pageFormats[major].magic)
	binary.NativeEndian.PutUint16(header[flagsAt:], flags)
	binary.NativeEndian.PutUint32(header[timelineAt:], 1)
	binary.NativeEndian.PutUint64(header[addressAt:], uint64(len(w.wal)))
	binary.NativeEndian.PutUint32(header[remainingAt:], uint32(remaining))
	binary.NativeEndian.PutUint32(header[segmentBytesAt:], segmentBytes)
	binary.NativeEndian.PutUint32(header[pageBytesAt:], PageBytes)
	w.wal = append(w.wal, header[:page(header).headerBytes()]...)
}

func (w *writer) add(bodyBytes int, info byte) {
	r := append(make([]byte, recordHeaderBytes), bytes.Repeat([]byte{'x'}, bodyBytes)...)
	binary.NativeEndian.PutUint32(r, uint32(len(r)))
	if n := len(w.starts); n > 0 {
		binary.NativeEndian.PutUint64(r[previousAt:], uint64(w.starts[n-1]))
	}
	r[infoAt] = info
	checksum := crc32.Checksum(slices.Concat(r[recordHeaderBytes:], r[:checksumAt]), castagnoli)
	binary.NativeEndian.PutUint32(r[checksumAt:], checksum)

	w.beginPage(0, 0)
	w.starts = append(w.starts, w.position())
	for len(r) > 0 {
		w.beginPage(continuesRecord, len(r))
		n := min(len(r), PageBytes-len(w.wal)%PageBytes)
		w.wal, r = append(w.wal, r[:n]...), r[n:]
	}

	w.pad(Alignment)
	if info == switchInfo {
		w.pad(segmentBytes)
	}
	w.ends = append(w.ends, w.position())
}

// abandon writes the start of a record, and continues as PostgreSQL does after a crash.
func (w *writer) abandon() {
	w.add(2*PageBytes, 0)
	w.wal = w.wal[:len(w.wal)-1-(len(w.wal)-1)%PageBytes]
	w.starts, w.ends = w.starts[:len(w.starts)-1], w.ends[:len(w.ends)-1]
	w.beginPage(pageFormats[major].abandonsRecord, 0)
	w.add(16, 0)
}

// write adds a record for each byte of the shape.
func write(shape []byte) *writer {
	w := new(writer)
	w.add(1, 0)
	for _, b := range shape {
		switch leftOnPage := PageBytes - len(w.wal)%PageBytes; {
		case b == 0:
			w.add(0, switchInfo)
		case b == 1:
			w.abandon()
		case b < 8: // it ends near the end of the page, so that the next header may be split
			w.add(max(0, leftOnPage-recordHeaderBytes-int(b-2)*Alignment), 0)
		case b < 200:
			w.add(int(b), 0)
		default:
			w.add(int(b-199)*997, 0)
		}
	}
	return w
}

func (w *writer) files() fstest.MapFS {
	files := fstest.MapFS{}
	for at := 0; at < len(w.wal); at += segmentBytes {
		content := make([]byte, segmentBytes)
		copy(content, w.wal[at:])
		files[timelines.WALName(1, record.LSN(at), segmentBytes)] = &fstest.MapFile{Data: content}
	}
	return files
}

func scan(t *testing.T, dir fs.FS, from, end record.LSN) *Break {
	t.Helper()
	broken, err := WAL{Dir: dir, SegmentBytes: segmentBytes, Major: major}.Scan(t.Context(), from, end)
	if err != nil {
		t.Fatalf("Scan(%v, %v): %v", from, end, err)
	}
	return broken
}

func addShapes(f *testing.F) {
	for i, shape := range [][]byte{{9, 255, 9}, {2, 9, 3, 9, 4, 230, 5, 0, 9}, {1, 2, 1, 0, 0, 255, 3, 0, 100}} {
		for n := range uint32(20) {
			f.Add(shape, n*4099+uint32(i), []byte{1 << (n % 8)})
		}
	}
}

// Intact WAL has no break, wherever a primary may cut it. The bytes after the cut don't matter.
func FuzzScan_IntactWAL(f *testing.F) {
	addShapes(f)
	f.Fuzz(func(t *testing.T, shape []byte, choice uint32, leftovers []byte) {
		w := write(shape[:min(len(shape), 32)])
		from, cuts := w.ends[int(choice)%len(w.ends)], slices.Clone(w.ends)
		for at := record.LSN(0); at < w.position(); at += PageBytes {
			cuts = append(cuts, at)
		}

		end := cuts[int(choice>>8)%len(cuts)]
		w.wal = append(w.wal[:end], leftovers...)
		if broken := scan(t, w.files(), from, end); broken != nil {
			t.Errorf("Scan(%v, %v) = %+v, want nil", from, end, broken)
		}
	})
}

// A break never precedes the damage's page, and a changed byte in a record's body is always found.
func FuzzScan_DamagedWAL(f *testing.F) {
	addShapes(f)
	f.Fuzz(func(t *testing.T, shape []byte, choice uint32, garbage []byte) {
		shape = shape[:min(len(shape), 32)]
		w := write(shape)
		at := int(choice) % len(w.wal)
		changesBody := len(garbage) == 1 && garbage[0] != 'x' && bytes.HasPrefix(w.wal[at:], []byte("xxxxxxxx"))
		mustBreak := changesBody && !slices.Contains(shape, 1) // nothing reads an abandoned record
		copy(w.wal[at:], garbage)

		broken := scan(t, w.files(), 0, w.position())
		if broken == nil {
			if mustBreak {
				t.Errorf("the change at %#x was not found", at)
			}
			return
		}
		next, _ := slices.BinarySearch(w.ends, broken.At+1)
		if next == len(w.ends) || int(w.ends[next]) <= at-at%PageBytes {
			t.Errorf("the change is at %#x, but Scan() = %+v", at, broken)
		}
	})
}

func TestScan_AcceptsAPartialRecordOnlyAtTheEndOfAPage(t *testing.T) {
	w := write([]byte{255})
	if broken := scan(t, w.files(), 0, 2*PageBytes); broken != nil {
		t.Errorf("at the end of a page: Scan() = %+v, want nil", broken)
	}

	broken := scan(t, w.files(), 0, 2*PageBytes+512)
	if broken == nil || broken.At != w.ends[0] {
		t.Errorf("within a page: Scan() = %+v, want a break at %v", broken, w.ends[0])
	}
}

func TestScan_RejectsAValidRecordInTheWrongPlace(t *testing.T) {
	w := write([]byte{16, 16, 16})
	copy(w.wal[w.starts[3]:], w.wal[w.starts[1]:w.ends[1]])
	if broken := scan(t, w.files(), 0, w.position()); broken == nil || broken.At != w.ends[2] {
		t.Errorf("Scan() = %+v, want a break at %v", broken, w.ends[2])
	}
}

func TestScan_ReadsTheNewestTimelineThatHasAHistory(t *testing.T) {
	w := write([]byte{255})
	files, stale := w.files(), &fstest.MapFile{Data: make([]byte, segmentBytes)}
	name := func(timeline uint32) string { return timelines.WALName(timeline, segmentBytes, segmentBytes) }
	files[name(1)], files[name(2)], files[name(3)] = stale, files[name(1)], stale
	files["00000002.history"] = &fstest.MapFile{}

	if broken := scan(t, files, 0, w.position()); broken != nil {
		t.Errorf("Scan() = %+v, want nil", broken)
	}
}

type failingFS struct {
	fstest.MapFS
	err error
}

func (f failingFS) Open(string) (fs.File, error) { return nil, f.err }

func TestScan_OnlyDamageIsABreak(t *testing.T) {
	w := write(nil)
	for failure, isBreak := range map[error]bool{
		syscall.EIO: true, syscall.ENOENT: true, syscall.EACCES: false, syscall.EMFILE: false, syscall.ENOMEM: false,
	} {
		wal := WAL{Dir: failingFS{w.files(), failure}, SegmentBytes: segmentBytes, Major: major}
		broken, err := wal.Scan(t.Context(), 0, w.position())
		if (broken != nil) != isBreak || errors.Is(err, failure) == isBreak {
			t.Errorf("after %v: Scan() = %+v, %v; want a break: %t", failure, broken, err, isBreak)
		}
	}

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	broken, err := WAL{Dir: w.files(), SegmentBytes: segmentBytes, Major: major}.Scan(ctx, 0, w.position())
	if broken != nil || !errors.Is(err, context.Canceled) {
		t.Errorf("canceled: Scan() = %+v, %v; want context.Canceled", broken, err)
	}
}

func BenchmarkScan(b *testing.B) {
	w := write(bytes.Repeat([]byte{60, 100, 190, 203}, 500))
	wal := WAL{Dir: w.files(), SegmentBytes: segmentBytes, Major: major}
	b.SetBytes(int64(len(w.wal)))
	for b.Loop() {
		if broken, err := wal.Scan(b.Context(), 0, w.position()); broken != nil || err != nil {
			b.Fatalf("Scan() = %+v, %v", broken, err)
		}
	}
}

func TestScan_ReadsExactlyTheSupportedVersions(t *testing.T) {
	for version := pgexec.OldestMajor - 1; version <= pgexec.NewestMajor+1; version++ {
		wal := WAL{Dir: fstest.MapFS{}, SegmentBytes: segmentBytes, Major: version}
		_, err := wal.Scan(t.Context(), PageBytes, 2*PageBytes)
		if supported := pgexec.Supported(version); supported != (err == nil) {
			t.Errorf("PostgreSQL %d, supported %t: Scan() = %v; pageFormats needs each supported version", version,
				supported, err)
		}
	}
}
