package apibalancer

import (
	"io"
	"net"
	"sync"
	"time"
)

// halfCloser is a connection that can close its sending half, as TCP connections can.
type halfCloser interface{ CloseWrite() error }

// pipe copies in both directions until both sides have closed, or either fails. When one side has
// closed, the other one has halfClosedFor to finish.
func pipe(a, b net.Conn) {
	setKeepAlive(a)
	var both sync.WaitGroup
	both.Go(func() { oneWay(a, b) })
	both.Go(func() { oneWay(b, a) })
	both.Wait()
}

// oneWay copies until EOF.
func oneWay(to, from net.Conn) {
	_, err := io.Copy(to, from) // the kernel splices if both are plain TCP
	h, can := to.(halfCloser)
	if err != nil || !can || h.CloseWrite() != nil {
		to.Close()
		from.Close()
		return
	}
	_ = to.SetReadDeadline(time.Now().Add(halfClosedFor)) // fails only on a closed connection
}

func setKeepAlive(c net.Conn) {
	if k, ok := c.(interface {
		SetKeepAliveConfig(net.KeepAliveConfig) error
	}); ok {
		_ = k.SetKeepAliveConfig(keepAliveConfig) // fails only on a closed connection
	}
}
