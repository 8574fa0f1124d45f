package link

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"time"
)

// The header of a frame, from yamux's spec.md: version (1 byte), type (1), flags (2), stream (4) and
// length (4).
const (
	headerSize                 = 12
	typeData, typeWindowUpdate = 0, 1
	flagSYN, flagACK           = 1, 2
)

type header []byte

func (h header) bodySize() uint32 {
	if h[1] != typeData {
		return 0
	}
	return binary.BigEndian.Uint32(h[8:])
}

// opensStream reports whether the frame only opens or accepts a stream.
func (h header) opensStream() bool {
	flags := binary.BigEndian.Uint16(h[2:])
	return h[1] == typeWindowUpdate && (flags == flagSYN || flags == flagACK)
}

// wholeFrames is the connection as yamux sees it. yamux has one goroutine that reads, and one that
// writes.
type wholeFrames struct {
	net.Conn
	unread []byte
	unsent []byte
	// deferred is the size of the complete frames in unsent.
	deferred int
}

// Read returns nothing of a frame before all of it has arrived. yamux locks a stream while it reads a
// body, so a connection that fell silent there would block the stream's reader beyond its deadline.
func (c *wholeFrames) Read(b []byte) (n int, err error) {
	if len(c.unread) == 0 {
		if c.unread, err = c.readFrame(); err != nil {
			return 0, err
		}
	}

	n = copy(b, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

func (c *wholeFrames) readFrame() ([]byte, error) {
	c.SetReadDeadline(time.Now().Add(MaxSilence))
	frame := make([]byte, headerSize)
	if _, err := io.ReadFull(c.Conn, frame); err != nil {
		return nil, err
	}

	size := header(frame).bodySize()
	if size > window {
		return nil, fmt.Errorf("a frame on the link has %d bytes; the limit is %d", size, window)
	}

	frame = append(frame, make([]byte, size)...)
	if _, err := io.ReadFull(c.Conn, frame[headerSize:]); err != nil {
		return nil, err
	}
	return frame, nil
}

// Write sends a header together with its body, and the opening of a stream with the next frame.
// yamux writes each separately, which would cost three packets for every request and reply.
func (c *wholeFrames) Write(b []byte) (int, error) {
	c.unsent = append(c.unsent, b...)

	frame := header(c.unsent[c.deferred:])
	switch {
	case len(frame) < headerSize || len(frame) < headerSize+int(frame.bodySize()):
		return len(b), nil
	case frame.opensStream():
		c.deferred = len(c.unsent)
		return len(b), nil
	}

	_, err := c.Conn.Write(c.unsent)
	c.unsent, c.deferred = nil, 0
	if err != nil {
		return 0, err
	}
	return len(b), nil
}
