// Package pgpage decodes the pages of PostgreSQL 14 to 18 on little-endian machines; see "Database
// Page Layout" in its manual. It does no I/O, and accepts any bytes.
package pgpage

import (
	"encoding/binary"

	"kineshim/internal/record"
)

// Size is that of every page.
const Size = 8 << 10

// Offsets in the page header.
const (
	checksumAt  = 8
	flagsAt     = 10
	lowerAt     = 12
	specialAt   = 16
	headerBytes = 24
)

// Page is a page of any relation.
type Page [Size]byte

// uint16At returns 0 beyond the page.
func (p *Page) uint16At(at int) uint16 {
	if at < 0 || at > Size-2 {
		return 0
	}
	return binary.LittleEndian.Uint16(p[at:])
}

func (p *Page) uint32At(at int) uint32 { return uint32(p.uint16At(at)) | uint32(p.uint16At(at+2))<<16 }

// LSN is the end of the last WAL record that has changed the page.
func (p *Page) LSN() record.LSN { return record.LSN(p.uint32At(0))<<32 | record.LSN(p.uint32At(4)) }

// Blank reports whether the page is all zeros, which PostgreSQL accepts as a new page.
func (p *Page) Blank() bool { return *p == Page{} }

// Items returns the number of line pointers. They are numbered from 1.
func (p *Page) Items() int { return max(min(int(p.uint16At(lowerAt)), Size)-headerBytes, 0) / 4 }

// States of a line pointer.
const unused, normal, redirect, dead = 0, 1, 2, 3

func (p *Page) linePointer(item int) (tupleAt, state int) {
	bits := p.uint32At(headerBytes + 4*(item-1))
	return int(bits & 0x7fff), int(bits >> 15 & 3)
}
