// Package walcheck finds the record at which a replay of some WAL would end too early.
//
// It checks what PostgreSQL's reader checks before it decodes a record: the page headers, the link
// to the previous record, and the CRC. The layout is that of access/xlog_internal.h and
// access/xlogrecord.h.
package walcheck

import (
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io/fs"

	"kineshim/internal/record"
)

// The only layout that is supported. It is the default of 64-bit builds.
const PageBytes, Alignment = 8 << 10, 8

// The fields of a record's header.
const (
	previousAt, infoAt, managerAt, checksumAt = 8, 16, 17, 20
	recordHeaderBytes                         = 24

	// A WAL switch leaves the rest of its segment unused.
	xlogManager, switchInfo, infoMask = 0, 0x40, 0xf0
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// WAL is a server's pg_wal.
type WAL struct {
	// Dir must return files that implement io.ReaderAt.
	Dir          fs.FS
	SegmentBytes uint64
	// Major is the version of PostgreSQL.
	Major    int
	SystemID uint64
}

// Break is a record that can't be replayed.
type Break struct {
	// At is where a replay ends: at the end of the previous record.
	At record.LSN
	// File was being read.
	File string
	Why  string
}

// invalid is an error that ends a replay. Any other one says nothing about the WAL.
type invalid string

func (i invalid) Error() string { return string(i) }

var (
	// errEnd means that the WAL ends normally, perhaps with the first pages of a record.
	errEnd = errors.New("end of WAL")
	// errAbandoned means that a crash has interrupted the record, and another one starts on this page.
	errAbandoned = errors.New("abandoned record")
)

// Scan reads the records from the end of one up to the end of the flushed WAL. It returns the first
// invalid one, or nil. Its memory is limited to readBytes, whatever the size of a record.
func (w WAL) Scan(ctx context.Context, from, end record.LSN) (*Break, error) {
	pages, err := newPageReader(w, uint64(from), uint64(end))
	if err != nil {
		return nil, err
	}
	defer pages.close()

	s := scanner{pages: pages, at: uint64(from), end: uint64(end)}
	for {
		err := s.readRecord(ctx)
		if why, ok := errors.AsType[invalid](err); ok {
			return &Break{At: from, File: pages.name, Why: string(why)}, nil
		}

		switch {
		case err == nil:
			from = record.LSN(s.at)
		case errors.Is(err, errEnd):
			return nil, nil
		case !errors.Is(err, errAbandoned):
			return nil, err
		}
	}
}

type scanner struct {
	pages   *pageReader
	at, end uint64
	// previous is the start of the last valid record, or 0.
	previous uint64
	// header is that of the current record.
	header [recordHeaderBytes]byte
}

// readRecord checks one record, and advances to where the next one may start.
func (s *scanner) readRecord(ctx context.Context) error {
	p, err := s.seekRecord(ctx)
	if err != nil {
		return err
	}

	start := s.at
	length := uint64(binary.NativeEndian.Uint32(p[start%PageBytes:])) // alignment keeps it on this page
	if length < recordHeaderBytes {
		return invalid("invalid record length")
	}

	checksum, err := s.readBody(ctx, p, length)
	if err != nil {
		return err
	}
	checksum = crc32.Update(checksum, castagnoli, s.header[:checksumAt])
	if checksum != binary.NativeEndian.Uint32(s.header[checksumAt:]) {
		return invalid("wrong checksum")
	}
	if s.previous != 0 && s.previous != binary.NativeEndian.Uint64(s.header[previousAt:]) {
		return invalid("wrong link to the previous record")
	}

	s.previous, s.at = start, roundUp(s.at, Alignment)
	if s.header[managerAt] == xlogManager && s.header[infoAt]&infoMask == switchInfo {
		s.at = roundUp(s.at, s.pages.SegmentBytes)
	}
	return nil
}

// seekRecord skips a page header before the next record, and returns that record's first page.
func (s *scanner) seekRecord(ctx context.Context) (page, error) {
	if s.at >= s.end {
		return nil, errEnd
	}
	p, err := s.pages.read(ctx, s.at)
	if err != nil {
		return nil, err
	}

	if s.at%PageBytes == 0 {
		if p.has(continuesRecord) {
			return nil, invalid("a page continues a record that has ended")
		}
		s.at += p.headerBytes()
	}
	if s.at >= s.end {
		return nil, errEnd
	}
	return p, nil
}

// readBody copies the record's header, and returns the checksum of the rest.
func (s *scanner) readBody(ctx context.Context, p page, length uint64) (checksum uint32, err error) {
	for done := uint64(0); ; {
		offset := s.at % PageBytes
		part := p[offset:min(offset+length-done, PageBytes)]
		// A primary flushes and sends WAL only up to the end of a record or of a page.
		if s.at+uint64(len(part)) > s.end {
			return 0, invalid("a record extends beyond the flushed WAL")
		}

		inHeader := copy(s.header[min(done, recordHeaderBytes):], part)
		checksum = crc32.Update(checksum, castagnoli, part[inHeader:])
		s.at += uint64(len(part))
		done += uint64(len(part))
		if done == length {
			return checksum, nil
		}

		if p, err = s.continueRecord(ctx, length-done); err != nil {
			return 0, err
		}
	}
}

// continueRecord skips the header of the next page, which must announce the rest of the record.
func (s *scanner) continueRecord(ctx context.Context, remaining uint64) (page, error) {
	if s.at == s.end {
		return nil, errEnd
	}

	p, err := s.pages.read(ctx, s.at)
	switch {
	case err != nil:
		return nil, err
	case p.has(s.pages.format.abandonsRecord):
		return nil, errAbandoned
	case !p.has(continuesRecord) || p.remaining() != remaining:
		return nil, invalid("a page doesn't continue the record")
	}

	s.at += p.headerBytes()
	return p, nil
}

func roundUp(n, unit uint64) uint64 { return (n + unit - 1) / unit * unit }
