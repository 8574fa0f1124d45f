// Package walsearch finds out which relations recent WAL may have changed or truncated.
//
// It searches for the 12 bytes by which records name a relation's files, and decodes no records. So
// it misses none, but a row that contains such bytes is a match too.
package walsearch

import (
	"bytes"
	"encoding/binary"
	"path"
	"strconv"
	"strings"

	"kineshim/internal/record"
)

// Change is the most that the WAL may have done to a relation.
type Change int

const (
	Untouched Change = iota
	Changed
	Truncated
)

const (
	// A locator has the OIDs of a tablespace and a database, which are its prefix, and a file's number.
	prefixBytes, locatorBytes = 8, 12
	// truncationBytes precede the locator in a truncation's record: truncationHeader, and the new size.
	truncationBytes = 6
)

// truncationHeader announces 20 bytes of main data, the size of xl_smgr_truncate.
var truncationHeader = []byte{0xff, 20}

// Search covers the WAL from one position on. It remembers what it has read.
type Search struct {
	wal      WAL
	next     record.LSN
	prefixes map[string]bool
	changes  map[string]Change
}

// New returns a search for some relations, each named by its first file in the data directory.
func New(wal WAL, from record.LSN, files []string) *Search {
	s := &Search{wal: wal, next: from, prefixes: map[string]bool{}, changes: map[string]Change{}}
	for _, file := range files {
		l := locator(file)
		s.prefixes[l[:prefixBytes]] = true
		s.changes[l] = Untouched
	}
	return s
}

// Extend reads the WAL at least up to the end of a record that has been written.
func (s *Search) Extend(end record.LSN) error {
	var window []byte
	err := s.wal.read(s.next, end, func(payload []byte) {
		overlap := window[max(len(window)-truncationBytes-locatorBytes, 0):]
		window = append(append(window[:0], overlap...), payload...)
		for prefix := range s.prefixes {
			s.match(window, []byte(prefix))
		}
	})
	if err == nil { // a primary's write position may be within a record
		s.next = max(s.next, end-min(end, pageBytes))
	}
	return err
}

// Of returns what has been found about a relation.
func (s *Search) Of(file string) Change { return s.changes[locator(file)] }

func (s *Search) match(b, prefix []byte) {
	for at := 0; ; at++ {
		skip := bytes.Index(b[at:], prefix)
		at += skip
		if skip < 0 || at+locatorBytes > len(b) {
			return
		}
		change := Changed
		if at >= truncationBytes && bytes.HasPrefix(b[at-truncationBytes:], truncationHeader) {
			change = Truncated
		}
		l := b[at : at+locatorBytes]
		if known, wanted := s.changes[string(l)]; wanted && change > known {
			s.changes[string(l)] = change
		}
	}
}

// locator takes global/N, base/DATABASE/N or pg_tblspc/TABLESPACE/VERSION/DATABASE/N.
func locator(file string) string {
	const defaultTablespace, globalTablespace = "1663", "1664"
	tablespace, database := defaultTablespace, path.Base(path.Dir(file))
	if rest, ok := strings.CutPrefix(file, "pg_tblspc/"); ok {
		tablespace, _, _ = strings.Cut(rest, "/")
	} else if database == "global" {
		tablespace, database = globalTablespace, "0"
	}
	var b []byte
	for _, number := range []string{tablespace, database, path.Base(file)} {
		n, _ := strconv.ParseUint(number, 10, 32) // no record names any other file
		b = binary.NativeEndian.AppendUint32(b, uint32(n))
	}
	return string(b)
}
