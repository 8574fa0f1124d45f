// Package commitlog reads pg_xact, in which PostgreSQL keeps two bits of status for each transaction.
// Its pages have neither a header nor a checksum.
package commitlog

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
)

// The layout of the log.
const (
	Dir         = "pg_xact"
	PageBytes   = 8 << 10
	XIDsPerByte = 4
	XIDsPerPage = XIDsPerByte * PageBytes
	XIDsPerFile = 32 * XIDsPerPage
	// FirstNormalXID follows the reserved IDs, which are skipped at each wraparound.
	FirstNormalXID = 3
)

// Status has PostgreSQL's numbers, except for Missing.
type Status uint8

const (
	// InProgress also remains after a crash or a failover, and then counts as aborted.
	InProgress Status = iota
	Committed
	Aborted
	// SubCommitted lasts only while a commit is being recorded, which recovery completes.
	SubCommitted
	// Missing: the file is absent, or too short.
	Missing
)

// Page is a page of the log, or as much of it as exists.
type Page []byte

// Status returns that of a transaction on this page.
func (p Page) Status(xid uint32) Status {
	at := int(xid % XIDsPerPage / XIDsPerByte)
	if at >= len(p) {
		return Missing
	}
	shift := xid % XIDsPerByte * 2
	return Status(p[at] >> shift & 3)
}

// AllDecided reports whether each status in the page's bytes is Committed or Aborted. It is much faster
// than Find.
func (p Page) AllDecided() bool {
	const lowBits = 0b01_01_01_01
	for _, b := range p {
		if (b^b>>1)&lowBits != lowBits { // the two bits of those statuses differ
			return false
		}
	}
	return true
}

// Find returns the transactions with one of the statuses, from a range on this page.
func (p Page) Find(r Range, statuses ...Status) (xids []uint32) {
	for xid := r.First; r.Has(xid); xid++ {
		if slices.Contains(statuses, p.Status(xid)) {
			xids = append(xids, xid)
		}
	}
	return xids
}

// Locate returns where a transaction's page is. The file is relative to the data directory.
func Locate(xid uint32) (file string, offset int64) {
	page := xid % XIDsPerFile / XIDsPerPage
	return fmt.Sprintf("%s/%04X", Dir, xid/XIDsPerFile), int64(page) * PageBytes
}

// Read returns a transaction's page.
func Read(dataDir string, xid uint32) (Page, error) {
	file, offset := Locate(xid)
	f, err := os.OpenFile(filepath.Join(dataDir, file), os.O_RDONLY|syscall.O_NONBLOCK|syscall.O_NOFOLLOW, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	page := make(Page, PageBytes)
	n, err := f.ReadAt(page, offset)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	return page[:n], nil
}
