package vip

import (
	"errors"
	"net"
	"net/netip"
	"syscall"
	"testing"
	"time"
)

func TestConnections_RefuseResetsAndRejects(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	var all Connections
	accepted := make(chan net.Conn, 1)
	go func() {
		for known := all.Wrap(ln); ; {
			c, err := known.Accept()
			if err != nil {
				close(accepted)
				return
			}
			accepted <- c
		}
	}()
	dial := func() net.Conn {
		t.Helper()
		c, err := net.Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		return c
	}
	isReset := func(c net.Conn) {
		t.Helper()
		if err := c.SetReadDeadline(time.Now().Add(10 * time.Second)); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("closed with %v, not with a reset", err)
		}
	}
	local, other := netip.MustParseAddr("127.0.0.1"), netip.MustParseAddr("192.0.2.50")
	first := dial()
	<-accepted
	if open := all.Open(); len(open) != 1 || open[0].At.String() != ln.Addr().String() ||
		open[0].Client.String() != first.LocalAddr().String() {
		t.Errorf("open are %v", open)
	}
	all.Refuse(other)
	if len(all.Open()) != 1 {
		t.Error("another address's connection was closed")
	}
	all.Refuse(local)
	isReset(first)
	// Otherwise it was reset during the dial.
	if c, err := net.Dial("tcp", ln.Addr().String()); err == nil {
		isReset(c)
		c.Close()
	} else if !errors.Is(err, syscall.ECONNRESET) {
		t.Error(err)
	}
	if open := all.Open(); len(open) != 0 {
		t.Errorf("open are %v", open)
	}
	all.Admit(local)
	dial()
	select {
	case <-accepted:
	case <-time.After(10 * time.Second):
		t.Error("connections are still refused")
	}
}
