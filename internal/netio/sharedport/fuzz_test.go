package sharedport

import (
	"slices"
	"testing"

	"golang.org/x/net/http2"
)

// No stream makes the scanners panic, however the network splits it.
func FuzzFrames(f *testing.F) {
	f.Add([]byte("\x00\x00\x06\x00\x01\x00\x00\x00\x01\x00\x00\x00\x00\x01a"), uint8(3))

	f.Fuzz(func(t *testing.T, stream []byte, size uint8) {
		var frames frameScanner
		var messages messageScanner
		for chunk := range slices.Chunk(stream, int(size)+1) {
			frames.scan(chunk, func(header *http2.FrameHeader, offset int, piece []byte) {
				if end := offset + len(piece); end > int(header.Length) {
					t.Errorf("a piece ends at %d, want at most the frame's length, %d", end, header.Length)
				}
				messages.scan(piece)
			})
		}
	})
}
