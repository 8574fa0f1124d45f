package link

import (
	"errors"
	"net"
	"os"
	"sync/atomic"
	"time"

	"github.com/hashicorp/yamux"
)

// Stream is a stream on a link that closes like a TCP connection. A yamux stream stays readable
// until the other end closes it too, so a replaced voter could keep sending requests.
type Stream struct {
	net.Conn
	Link   *Link
	closed atomic.Bool
}

func (s *Stream) Read(b []byte) (int, error) { return s.transfer(s.Conn.Read, b) }

func (s *Stream) Write(b []byte) (int, error) { return s.transfer(s.Conn.Write, b) }

func (s *Stream) transfer(do func([]byte) (int, error), b []byte) (int, error) {
	if s.closed.Load() {
		return 0, net.ErrClosed
	}

	n, err := do(b)
	switch {
	case s.closed.Load():
		return 0, net.ErrClosed
	case errors.Is(err, yamux.ErrTimeout):
		return n, os.ErrDeadlineExceeded
	}
	return n, err
}

// Close interrupts Read and Write. It doesn't wait for the network.
func (s *Stream) Close() error {
	if !s.closed.Swap(true) {
		s.SetDeadline(time.Now())
		go s.Conn.Close() // exits within pingTimeout
	}
	return nil
}
