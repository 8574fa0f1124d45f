package pgpage

import "encoding/binary"

// The checksum deals a page's 32-bit words out to 32 hashes, a row at a time.
const lanes, rowBytes = 32, 4 * 32

// seeds are part of the format (storage/checksum_impl.h).
var seeds = [lanes]uint32{
	0x5b1f36e9, 0xb8525960, 0x02ab50aa, 0x1de66d2a, 0x79ff467a, 0x9bb9f8a3, 0x217e7cd2, 0x83e13d2c,
	0xf8d4474f, 0xe39eb970, 0x42c6ae16, 0x993216fa, 0x7b093b5d, 0x98daff3c, 0xf718902a, 0x0b1c9cdb,
	0xe58f764b, 0x187636bc, 0x5d7b3bb1, 0xe73de7de, 0x92bec979, 0xcca6c0b2, 0x304a0979, 0x85aa43d4,
	0x783125bb, 0x6ca8eaa2, 0xe407eac6, 0x4b5cfc3e, 0x9fbf8c76, 0x15ca20be, 0xf2ca9fd3, 0x959bd756,
}

// Valid reports whether the page has the right checksum for its position. A blank page has none.
func (p *Page) Valid(block uint32) bool { return p.uint16At(checksumAt) == p.Checksum(block) }

// Checksum returns the one that the page must have at a position.
func (p *Page) Checksum(block uint32) uint16 {
	hashes := seeds
	first := [rowBytes]byte(p[:])
	clear(first[checksumAt:flagsAt])
	absorb(&hashes, &first)
	for at := rowBytes; at < Size; at += rowBytes {
		absorb(&hashes, (*[rowBytes]byte)(p[at:]))
	}
	sum := block
	for _, h := range hashes {
		sum ^= stir(stir(h))
	}
	return uint16(sum%0xffff + 1)
}

func absorb(hashes *[lanes]uint32, row *[rowBytes]byte) {
	for i := range lanes {
		hashes[i] = stir(hashes[i] ^ binary.LittleEndian.Uint32(row[4*i:4*i+4]))
	}
}

func stir(h uint32) uint32 {
	const fnvPrime = 16777619
	return h*fnvPrime ^ h>>17
}
