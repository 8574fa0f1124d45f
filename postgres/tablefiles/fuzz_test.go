package tablefiles

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"kineshim/internal/record"
	"kineshim/postgres/pgpage"
)

// fuzzedPage returns a page that begins with head and ends with tail. Short inputs thus reach the
// header, the line pointers, the rows and a btree's links.
func fuzzedPage(head, tail []byte) []byte {
	page := make([]byte, pgpage.Size)
	copy(page, head)
	copy(page[max(pgpage.Size-len(tail), 0):], tail)
	return page
}

// Whatever the pages hold, a check ends with a result.
func FuzzCheck(f *testing.F) {
	// Each page has LSN 1, and one item at offset 28: a frozen row, or an entry that points to it.
	const header, item = "\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x04\x00\x1c\x00\x1c\x00", "\x1c\x80\x30\x00"
	const version = "\x04\x20\x00\x00\x00\x00"
	row := "\x05" + strings.Repeat("\x00", 19) + "\x00\x0b"
	f.Add([]byte(header+"\x00\x20"+version+item+row), []byte(header+"\x00\x20"+version+"\x01"),
		[]byte(header+"\xf0\x1f"+version+item+"\x00\x00\x00\x00\x01\x00\x08\x00"),
		[]byte(strings.Repeat("\x00", 12)+"\x01\x00\x00\x00"))

	dir := f.TempDir()
	metapage := fuzzedPage([]byte(header+"\xf0\x1f"+version+"b1\x05\x00\x04\x00\x00\x00\x01"), []byte{8, 0, 0, 0})
	f.Fuzz(func(t *testing.T, table, visibility, index, links []byte) {
		for name, content := range map[string][]byte{
			"1":    fuzzedPage(table, nil),
			"1_vm": fuzzedPage(visibility, nil),
			"2":    slices.Concat(metapage, fuzzedPage(index, links)),
		} {
			if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
				t.Fatal(err)
			}
		}

		c := Checker{DataDir: dir, Redo: 1 << 62, OldestXID: 100,
			NoChecksums: true, ListMarks: true, AbortHints: true, Cached: true,
			WALEnd: func() (record.LSN, error) { return 1 << 63, nil },
			Pause:  func(int) error { return nil },
		}
		got, err := c.Check(Relation{File: "1", Layout: Heap}, []Relation{{File: "2", Layout: Btree}}, true)
		if err != nil || len(got.Faults) > 2 {
			t.Errorf("Check() = %v, %v; want at most one fault for each relation, and no error", got.Faults, err)
		}
	})
}
