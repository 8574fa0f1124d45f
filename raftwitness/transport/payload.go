package transport

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"time"
)

// A payload follows a hello and its reply, for what doesn't fit into those.
const (
	// payloadTimeout limits its transfer.
	payloadTimeout = 5 * time.Second
	// maxReport and reportTimeout limit a health report, which usually has about 8 KB, and a journal.
	maxReport, reportTimeout = 512 << 10, 2 * time.Second
)

func writePayload(c net.Conn, b []byte) error {
	c.SetDeadline(time.Now().Add(payloadTimeout))
	if _, err := c.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(b))), b...)); err != nil {
		return fmt.Errorf("send payload: %w", err)
	}
	return nil
}

func readPayload(c net.Conn, limit uint32, timeout time.Duration) ([]byte, error) {
	c.SetDeadline(time.Now().Add(timeout))
	var size uint32
	if err := binary.Read(c, binary.BigEndian, &size); err != nil {
		return nil, fmt.Errorf("read payload: %w", err)
	}
	if size > limit {
		return nil, fmt.Errorf("read payload: it is %d bytes; the limit is %d", size, limit)
	}
	b := make([]byte, size)
	if _, err := io.ReadFull(c, b); err != nil {
		return nil, fmt.Errorf("read payload: %w", err)
	}
	return b, nil
}
