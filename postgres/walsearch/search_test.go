package walsearch

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"kineshim/internal/record"
)

const segmentBytes = 2 * pageBytes

// writeWAL spreads a payload over the pages of the segments from number 1 on, and returns their end.
func writeWAL(t *testing.T, dir string, payload []byte) record.LSN {
	at := uint64(segmentBytes)
	for len(payload) > 0 {
		name := fmt.Sprintf("00000001%016X", at/segmentBytes)
		var segment []byte
		for _, header := range []int{longHeaderBytes, headerBytes} {
			page := make([]byte, pageBytes)
			binary.NativeEndian.PutUint64(page[addressAt:], at)
			payload = payload[copy(page[header:], payload):]
			segment = append(segment, page...)
			at += pageBytes
		}
		if err := os.WriteFile(filepath.Join(dir, name), segment, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return record.LSN(at)
}

func TestSearch_AcrossPagesAndSegments(t *testing.T) {
	files := []string{"base/5/7", "global/7", "pg_tblspc/9/PG_15_1/5/7"}
	records := slices.Concat(truncationHeader, make([]byte, 4), []byte(locator(files[0])+locator(files[1])))
	wal := WAL{Dir: t.TempDir(), SegmentBytes: segmentBytes, Pause: func(int) error { return nil }}
	for _, boundary := range []int{pageBytes - longHeaderBytes, segmentBytes - longHeaderBytes - headerBytes} {
		for before := range len(records) {
			end := writeWAL(t, wal.Dir, append(make([]byte, boundary-before), records...))
			s := New(wal, segmentBytes, files)
			err := s.Extend(end)
			if err != nil || s.Of(files[0]) != Truncated || s.Of(files[1]) != Changed || s.Of(files[2]) != Untouched {
				t.Fatalf("%d bytes before %d: %v, %v", before, boundary, s.changes, err)
			}
			if err := s.Extend(end + 1); !errors.Is(err, ErrGone) {
				t.Fatalf("a missing segment: %v", err)
			}
		}
	}
}
