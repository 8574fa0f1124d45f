package accept

import (
	"io"
	"net"
)

// TLSHandshake is the first byte of a TLS connection. No HTTP request, PostgreSQL startup packet or
// Raft hello starts with it.
const TLSHandshake = 0x16

// DetectTLS waits for the client's first bytes and reports whether they start a TLS handshake. The
// returned connection replays them. The caller sets the read deadline, and closes c after an error.
func DetectTLS(c net.Conn) (replay net.Conn, isTLS bool, err error) {
	start := make([]byte, 4096) // usually the whole first message, which saves a system call
	n, err := io.ReadAtLeast(c, start, 1)
	if err != nil {
		return nil, false, err
	}
	return Replay(c, start[:n]), start[0] == TLSHandshake, nil
}

// Replay returns a connection that reads start first, and then from c.
func Replay(c net.Conn, start []byte) net.Conn { return &replayConn{c, start} }

type replayConn struct {
	net.Conn
	start []byte
}

func (c *replayConn) Read(p []byte) (int, error) {
	if len(c.start) == 0 {
		return c.Conn.Read(p)
	}
	n := copy(p, c.start)
	if c.start = c.start[n:]; len(c.start) == 0 {
		c.start = nil // free the buffer
	}
	return n, nil
}
