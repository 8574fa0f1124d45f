package testenv

import (
	"net"
	"sync"
	"syscall"
	"testing"
)

// SegmentSize returns the size of the TCP segments that the connection sends.
func SegmentSize(t testing.TB, c net.Conn) (bytes int) {
	t.Helper()
	raw, err := c.(*net.TCPConn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}

	_ = raw.Control(func(fd uintptr) { // if it fails, bytes is 0
		bytes, err = syscall.GetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_MAXSEG)
	})
	if err != nil || bytes == 0 {
		t.Fatalf("TCP_MAXSEG = %d, %v", bytes, err)
	}
	return bytes
}

// SegmentSizeTo returns the size of the segments that a client asks a server for. The client must
// connect to the address, and return once that connection is closed.
func SegmentSizeTo(t testing.TB, client func(address string)) (bytes int) {
	t.Helper()
	var config net.ListenConfig
	config.SetMultipathTCP(false) // such sockets may not report the size
	ln, err := config.Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	var running sync.WaitGroup
	defer running.Wait()
	defer ln.Close()
	running.Go(func() { client(ln.Addr().String()) })

	c, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	return SegmentSize(t, c)
}
