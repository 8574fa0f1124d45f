package pgproxy

import (
	"crypto/tls"
	"net"
	"sync"
)

// corked is the connection below a client's TLS. It can collect records, so that many leave
// together: a system call for each would cost more than its encryption.
type corked struct {
	net.Conn
	mu   sync.Mutex // guards the fields below
	hold bool
	held []byte
}

// Write keeps the record, or sends it.
func (c *corked) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.hold {
		c.held = append(c.held, b...)
		return len(b), nil
	}
	return c.Conn.Write(b)
}

// writeRecords writes b to the client in records of at most maxRecord, and sends them together.
func (c *corked) writeRecords(client *tls.Conn, b []byte) error {
	c.mu.Lock()
	c.hold = true
	c.mu.Unlock()
	var err error
	for len(b) > 0 && err == nil {
		n := min(len(b), maxRecord)
		_, err = client.Write(b[:n])
		b = b[n:]
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.hold = false
	if err == nil {
		_, err = c.Conn.Write(c.held)
	}
	c.held = c.held[:0]
	return err
}
