package sharedport

import (
	"encoding/binary"

	"golang.org/x/net/http2"
)

// frameScanner follows the HTTP/2 frames in one direction of a connection, without copying them.
type frameScanner struct {
	// skip is what remains of the client preface.
	skip int
	// header holds the first headerBytes of the next frame's header.
	header      [frameHeader]byte
	headerBytes int
	// frame is the current frame, of whose payload remaining bytes have yet to come.
	frame     http2.FrameHeader
	remaining int
}

// scan calls visit with each piece of a frame's payload in p. offset is where the piece starts in
// the payload. A frame without a payload is visited once.
func (s *frameScanner) scan(p []byte, visit func(f *http2.FrameHeader, offset int, piece []byte)) {
	skipped := min(s.skip, len(p))
	s.skip, p = s.skip-skipped, p[skipped:]
	for len(p) > 0 {
		if s.remaining == 0 {
			n := copy(s.header[s.headerBytes:], p)
			s.headerBytes, p = s.headerBytes+n, p[n:]
			if s.headerBytes < frameHeader {
				return
			}
			s.frame = http2.FrameHeader{
				Length:   binary.BigEndian.Uint32(s.header[:]) >> 8,
				Type:     http2.FrameType(s.header[frameType]),
				Flags:    http2.Flags(s.header[frameFlags]),
				StreamID: binary.BigEndian.Uint32(s.header[frameFlags+1:]) &^ (1 << 31),
			}
			s.headerBytes, s.remaining = 0, int(s.frame.Length)
			if s.remaining > 0 && len(p) == 0 {
				return
			}
		}
		n := min(s.remaining, len(p))
		visit(&s.frame, int(s.frame.Length)-s.remaining, p[:n])
		s.remaining, p = s.remaining-n, p[n:]
	}
}

// messageScanner finds where gRPC messages end. Each has a flag byte and a 32-bit length before it.
type messageScanner struct {
	prefix      [5]byte
	prefixBytes int
	remaining   int64
}

// scan consumes data, and reports whether a message ended in it.
func (s *messageScanner) scan(data []byte) (ended bool) {
	for len(data) > 0 {
		if s.prefixBytes < len(s.prefix) {
			n := copy(s.prefix[s.prefixBytes:], data)
			s.prefixBytes, data = s.prefixBytes+n, data[n:]
			if s.prefixBytes < len(s.prefix) {
				break
			}
			s.remaining = int64(binary.BigEndian.Uint32(s.prefix[1:]))
		}
		n := min(s.remaining, int64(len(data)))
		s.remaining, data = s.remaining-n, data[n:]
		if s.remaining == 0 {
			s.prefixBytes, ended = 0, true
		}
	}
	return ended
}

// between reports whether no message is incomplete.
func (s *messageScanner) between() bool { return s.prefixBytes == 0 }
