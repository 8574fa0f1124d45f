// Package rawio reads and writes sockets without Go's preparations for a system call that blocks.
//
// Package net's sockets never block, yet it announces each read and write to the scheduler. In a
// process that was idle, that wakes the runtime's monitor thread, which then polls every 20 µs
// until the process is idle again, and moves goroutines to other threads when a call takes that
// long. For a heartbeat or a single write, this costs more than the work itself, especially in a
// virtual machine. Waiting, deadlines and closing are still package net's.
//
// The monitor also preempts goroutines. It still wakes up for the next timer, so a burst of work
// doesn't delay a heartbeat that is due.
package rawio

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// maxCall limits the bytes of one system call, during which the garbage collector can't stop the
// goroutine.
const maxCall = 256 << 10

// socket is a connection of package net, or one that embeds it.
type socket interface {
	net.Conn
	syscall.Conn
}

type conn struct {
	socket
	raw syscall.RawConn
}

// Wrap returns a stream socket with this package's Read and Write, and any other connection as it
// is. The result has the methods of net.Conn and syscall.Conn.
func Wrap(c net.Conn) net.Conn {
	s, ok := c.(socket)
	if _, wrapped := c.(*conn); wrapped || !ok {
		return c
	}
	raw, err := s.SyscallConn()
	if err != nil {
		return c
	}
	return &conn{s, raw}
}

// Read is net.Conn's.
func (c *conn) Read(b []byte) (int, error) {
	if len(b) == 0 {
		return c.socket.Read(b)
	}
	var r result
	err := c.raw.Read(func(fd uintptr) bool {
		r.n, r.errno = call(unix.SYS_READ, fd, b)
		return r.errno != unix.EAGAIN
	})
	if err = c.failure("read", err, r.errno); err == nil && r.n == 0 {
		err = io.EOF
	}
	return r.n, err
}

// Write is net.Conn's.
func (c *conn) Write(b []byte) (int, error) {
	var r result
	err := c.raw.Write(func(fd uintptr) bool {
		for r.errno = 0; r.n < len(b) && r.errno == 0; {
			var n int
			n, r.errno = call(unix.SYS_WRITE, fd, b[r.n:])
			r.n += n
		}
		return r.errno != unix.EAGAIN
	})
	return r.n, c.failure("write", err, r.errno)
}

// result is one variable, so that it is allocated once.
type result struct {
	n     int
	errno syscall.Errno
}

// call reads into b or writes it. b must not be empty.
func call(trap, fd uintptr, b []byte) (int, syscall.Errno) {
	for {
		n, errno := callOnce(trap, fd, b[:min(len(b), maxCall)])
		switch errno {
		case 0:
			return n, 0
		case unix.EINTR:
		default:
			return 0, errno
		}
	}
}

// failure returns the error that package net would, given that of the wait and that of the last
// system call.
func (c *conn) failure(op string, wait error, errno syscall.Errno) error {
	var cause error
	switch {
	case wait != nil:
		cause = errors.Unwrap(wait) // it is an OpError of "raw-read" or "raw-write"
	case errno != 0:
		cause = os.NewSyscallError(op, errno)
	default:
		return nil
	}
	return &net.OpError{Op: op, Net: c.LocalAddr().Network(), Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: cause}
}

// Listener wraps the connections that ln accepts.
func Listener(ln net.Listener) net.Listener { return listener{ln} }

type listener struct{ net.Listener }

// Accept is net.Listener's.
func (l listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return Wrap(c), err
}

// DialFunc is the type of net.Dialer's DialContext.
type DialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// Dialer wraps the connections that dial opens.
func Dialer(dial DialFunc) DialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := dial(ctx, network, address)
		return Wrap(c), err
	}
}

// Quiet reports whether a socket is open and nothing has arrived on it. It reads nothing.
func Quiet(fd uintptr) bool {
	for {
		p := unix.PollFd{Fd: int32(fd), Events: unix.POLLIN}
		var atOnce unix.Timespec
		ready, _, errno := unix.RawSyscall6(unix.SYS_PPOLL, uintptr(unsafe.Pointer(&p)), 1,
			uintptr(unsafe.Pointer(&atOnce)), 0, 0, 0)
		if errno != unix.EINTR {
			return errno == 0 && ready == 0
		}
	}
}

// Idle is Quiet for a connection; false if it isn't a socket. It doesn't wait for a Read that is in
// progress.
func Idle(c net.Conn) bool {
	w, ok := Wrap(c).(*conn)
	if !ok {
		return false
	}
	quiet := false
	err := w.raw.Control(func(fd uintptr) { quiet = Quiet(fd) })
	return err == nil && quiet
}
