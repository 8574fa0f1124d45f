package pgpage

import (
	"bytes"
	"encoding/binary"
	"testing"
)

// The page begins with head and ends with tail, so that short inputs reach all of its parts.
func FuzzPage(f *testing.F) {
	// The only row is its own next version.
	circular := make([]byte, 64)
	circular[lowerAt] = 32
	copy(circular[headerBytes:], "\x20\x80")
	copy(circular[32+ctidAt+4:], "\x01\x00\x00\x40")
	f.Add(circular, []byte{leaf, 0, 0, 0}, uint16(1))
	f.Add(bytes.Repeat([]byte{0xff}, 64), make([]byte, 16), uint16(0xffff))

	f.Fuzz(func(t *testing.T, head, tail []byte, number uint16) {
		var p Page
		copy(p[:], head)
		copy(p[max(Size-len(tail), 0):], tail)
		item, block := int(number), uint32(number)

		p.Links()
		p.MarksVisible(block)
		p.Indexable(item)
		p.Undeleted(item)
		p.Hints(item)
		for range p.Entries() {
		}

		steps := 0
		for version := range p.Versions(item) {
			if steps++; steps > p.Items() || version < 1 || version > p.Items() {
				t.Fatalf("version %d is item %d; want both from 1 to %d", steps, version, p.Items())
			}
		}

		binary.LittleEndian.PutUint16(p[checksumAt:], p.Checksum(block))
		if !p.Valid(block) {
			t.Error("Valid() = false for a page with its own checksum, want true")
		}
	})
}
