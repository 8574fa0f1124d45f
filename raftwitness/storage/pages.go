package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"hash/fnv"
	"io"
	"os"
	"slices"

	"kineshim/internal/fsutil"
)

// bbolt has checksums only on its two meta pages. It returns wrong values from other damaged pages,
// or panics, faults or loops on them, and silently drops the last transaction if the newer meta page
// is damaged. So the pages are checked with plain reads before bbolt sees them.

// The layout of a bbolt file, in the machine's byte order.
const (
	pageHeaderBytes = 16
	// pageCountAt is where the freelist's header has its length. If that is longFreelist, the first
	// element is the length.
	pageCountAt, longFreelist = 10, 0xffff
	// These are offsets in a meta page, after the header.
	metaPageSizeAt, metaFreelistAt, metaPagesAt, metaTxAt, metaSumAt, metaBytes = 8, 32, 40, 48, 56, 64
)

// metaOffsets are where a meta page can be: the second one depends on the page size of the machine
// that created the file.
var metaOffsets = []int64{0, 4 << 10, 8 << 10, 16 << 10, 32 << 10, 64 << 10}

var (
	native     = binary.NativeEndian
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

// pageSums describes a bbolt file after one transaction. The next transaction writes only to the
// free pages and the older meta page, so it changes none of the sums, even if it is interrupted.
type pageSums struct {
	tx       uint64
	pageSize int64
	// sums has the checksum of each page that is in use, and 0 for the others.
	sums []uint32
}

// readPageSums describes the file as it is now.
func readPageSums(f *os.File) (p pageSums, err error) {
	meta, at := newestMeta(f)
	if meta == nil {
		return p, errors.New("no valid meta page")
	}
	p.tx, p.pageSize = native.Uint64(meta[metaTxAt:]), int64(native.Uint32(meta[metaPageSizeAt:]))
	p.sums = slices.Repeat([]uint32{1}, int(native.Uint64(meta[metaPagesAt:])))
	p.sums[1-at/p.pageSize] = 0 // the older meta page
	if err := p.clearFree(f, int64(native.Uint64(meta[metaFreelistAt:]))); err != nil {
		return p, fmt.Errorf("freelist: %w", err)
	}
	p.sums, err = p.reread(f)
	return p, err
}

// newestMeta returns the meta page that bbolt uses, and its offset; nil if none is valid.
func newestMeta(f *os.File) (newest []byte, offset int64) {
	for _, at := range metaOffsets {
		meta, h := make([]byte, metaBytes), fnv.New64a()
		_, err := f.ReadAt(meta, at+pageHeaderBytes)
		h.Write(meta[:metaSumAt])
		if err != nil || h.Sum64() != native.Uint64(meta[metaSumAt:]) ||
			at != 0 && at != int64(native.Uint32(meta[metaPageSizeAt:])) {
			continue
		}
		if newest == nil || native.Uint64(meta[metaTxAt:]) > native.Uint64(newest[metaTxAt:]) {
			newest, offset = meta, at
		}
	}
	return newest, offset
}

// clearFree clears the sums of the pages that the freelist names.
func (p pageSums) clearFree(f *os.File, freelist int64) error {
	head, at := make([]byte, pageHeaderBytes+8), freelist*p.pageSize+pageHeaderBytes
	if _, err := f.ReadAt(head, at-pageHeaderBytes); err != nil {
		return err
	}
	count, pages := uint64(native.Uint16(head[pageCountAt:])), uint64(len(p.sums))
	if count == longFreelist {
		count, at = native.Uint64(head[pageHeaderBytes:]), at+8
	}
	free := make([]uint64, min(count, pages))
	if err := binary.Read(io.NewSectionReader(f, at, int64(8*len(free))), native, free); err != nil {
		return err
	}
	for _, page := range free {
		if page < 2 || page >= pages {
			return fmt.Errorf("invalid page number %d", page)
		}
		p.sums[page] = 0
	}
	return nil
}

// reread returns the current checksums of the pages that are in use in p.
func (p pageSums) reread(f *os.File) ([]uint32, error) {
	sums, page := make([]uint32, len(p.sums)), make([]byte, p.pageSize)
	for i, old := range p.sums {
		if old == 0 {
			continue
		}
		if _, err := f.ReadAt(page, int64(i)*p.pageSize); err != nil {
			return nil, fmt.Errorf("page %d: %w", i, err)
		}
		sums[i] = max(1, crc32.Checksum(page, castagnoli))
	}
	return sums, nil
}

// compare returns an error if a page that is in use in both has different checksums.
func (p pageSums) compare(sums []uint32) error {
	for i := range min(len(p.sums), len(sums)) {
		if p.sums[i] != 0 && sums[i] != 0 && p.sums[i] != sums[i] {
			return fmt.Errorf("page %d: checksum mismatch", i)
		}
	}
	return nil
}

// summary is the content of the checksum file.
type summary struct {
	Tx    uint64
	Pages uint32
	// Own covers the other two fields.
	Own uint32
}

func newSummary(tx uint64, pages uint32) summary {
	return summary{tx, pages, crc32.Checksum(native.AppendUint32(native.AppendUint64(nil, tx), pages), castagnoli)}
}

func (p pageSums) summary() summary {
	var all []byte
	for _, sum := range p.sums {
		all = native.AppendUint32(all, sum)
	}
	return newSummary(p.tx, crc32.Checksum(all, castagnoli))
}

// summarySuffix turns the path of the log into that of its checksum file.
const summarySuffix = ".sum"

// save records a transaction that is durable. It neither syncs nor reports errors: a checksum file
// that is old, damaged or missing only means that the next start can't verify the log.
func (p pageSums) save(path string) {
	if out, err := fsutil.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600); err == nil {
		_ = binary.Write(out, native, p.summary())
		_ = out.Close()
	}
}

// readVerified is readPageSums for a file that was just opened. A file with a later transaction than
// the recorded one is accepted: an older version wrote it, or the machine lost power.
func readVerified(f *os.File, summaryPath string) (p pageSums, err error) {
	var want summary
	b, _ := fsutil.ReadFile(summaryPath) // see save
	if _, err := binary.Decode(b, native, &want); err != nil || want != newSummary(want.Tx, want.Pages) {
		want = summary{}
	}
	if info, err := f.Stat(); err != nil {
		return p, err
	} else if info.Size() == 0 && want.Tx == 0 {
		return p, nil
	} else if info.Size() == 0 {
		return p, errors.New("its content is lost")
	}
	switch p, err = readPageSums(f); {
	case err != nil:
		return p, err
	case p.tx < want.Tx:
		return p, fmt.Errorf("it ends at transaction %d, but had transaction %d", p.tx, want.Tx)
	case p.tx == want.Tx && p.summary() != want:
		return p, errors.New("checksum mismatch")
	}
	return p, nil
}
