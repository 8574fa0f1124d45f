package rawio

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

// connected returns both ends of a connection of package net.
func connected(t *testing.T, network string) (near, far net.Conn) {
	t.Helper()
	address := "127.0.0.1:0"
	if network == "unix" {
		address = filepath.Join(t.TempDir(), "s")
	}
	ln, err := net.Listen(network, address)
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	if near, err = net.Dial(network, ln.Addr().String()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { near.Close() })
	if far, err = ln.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { far.Close() })
	return near, far
}

func TestConn_WritesMoreThanTheSocketBuffer(t *testing.T) {
	sent := make([]byte, 32<<20+1)
	rand.NewChaCha8([32]byte{}).Read(sent)
	for _, network := range []string{"tcp", "unix"} {
		near, far := connected(t, network)
		go func() {
			defer near.Close()
			if n, err := Wrap(near).Write(sent); n != len(sent) || err != nil {
				t.Errorf("%s: wrote %d bytes of %d: %v", network, n, len(sent), err)
			}
		}()
		if got, err := io.ReadAll(Wrap(far)); err != nil || !bytes.Equal(got, sent) {
			t.Errorf("%s: %d bytes arrived for %d, or other ones: %v", network, len(got), len(sent), err)
		}
	}
}

// Callers tell errors apart by their types, and operators by their texts.
func TestConn_ErrorsMatchPackageNet(t *testing.T) {
	reset := func(_, far net.Conn) { far.(*net.TCPConn).SetLinger(0); far.Close() }
	closed := func(near, _ net.Conn) { near.Close() }
	late := func(near, _ net.Conn) { near.SetDeadline(time.Now().Add(20 * time.Millisecond)) }
	for name, test := range map[string]struct {
		prepare func(near, far net.Conn)
		op      string
		want    error
	}{
		"read after a reset":        {reset, "read", syscall.ECONNRESET},
		"write after a reset":       {reset, "write", syscall.ECONNRESET},
		"read after Close":          {closed, "read", net.ErrClosed},
		"write after Close":         {closed, "write", net.ErrClosed},
		"read that waits too long":  {late, "read", os.ErrDeadlineExceeded},
		"write that waits too long": {late, "write", os.ErrDeadlineExceeded},
	} {
		t.Run(name, func(t *testing.T) {
			near, far := connected(t, "tcp")
			c, b := Wrap(near), make([]byte, 1<<20)
			test.prepare(c, far)
			do := map[string]func([]byte) (int, error){"read": c.Read, "write": c.Write}[test.op]
			var err error
			for err == nil {
				_, err = do(b)
			}
			like := &net.OpError{Op: test.op, Net: "tcp", Source: near.LocalAddr(), Addr: near.RemoteAddr(), Err: test.want}
			if errno, ok := test.want.(syscall.Errno); ok {
				like.Err = os.NewSyscallError(test.op, errno)
			}
			if !errors.Is(err, test.want) || err.Error() != like.Error() || err.(net.Error).Timeout() != like.Timeout() {
				t.Errorf("got %v, want %v", err, like)
			}
		})
	}
}

func TestASocketIsIdleUntilAnythingArrives(t *testing.T) {
	for name, happen := range map[string]func(near, far net.Conn){
		"data":         func(_, far net.Conn) { far.Write([]byte{1}) },
		"closed there": func(_, far net.Conn) { far.Close() },
		"closed here":  func(near, _ net.Conn) { near.Close() },
	} {
		near, far := connected(t, "unix")
		near = Wrap(near)
		if !Idle(near) {
			t.Errorf("%s: not idle before", name)
		}
		happen(near, far)
		for range 2 { // nothing is consumed
			if Idle(near) {
				t.Errorf("%s: idle afterwards", name)
			}
		}
	}
}

func TestWrap_LeavesOtherConnectionsUnchanged(t *testing.T) {
	pipe, _ := net.Pipe()
	if Wrap(pipe) != pipe || Wrap(nil) != nil || Idle(pipe) {
		t.Error("something that is no socket was taken for one")
	}
}
