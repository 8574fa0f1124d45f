// Package ports opens a data node's TCP ports and limits their connections.
package ports

import (
	"context"
	"net"
	"syscall"
	"time"

	"kineshim/internal/netio/hostcache"

	"golang.org/x/sys/unix"
)

// Listen opens a TCP port, whose host may be a name.
func Listen(hosts *hostcache.Cache, address string) (net.Listener, error) {
	return hosts.Listen(context.Background(), address, hostcache.ListenTCP)
}

// ListenForPeer is like Listen, but its connections time out if the remote machine dies.
func ListenForPeer(hosts *hostcache.Cache, address string) (net.Listener, error) {
	return hosts.Listen(context.Background(), address, peerListener)
}

// unacknowledgedTimeout closes a connection if the other node's machine has died and sent data
// aren't acknowledged. gRPC sets this by itself, but not on wrapped connections.
const unacknowledgedTimeout = 20 * time.Second

func peerListener(ctx context.Context, addr string) (net.Listener, error) {
	lc := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error {
		var err error
		if cerr := c.Control(func(fd uintptr) {
			// accepted connections inherit it
			err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(unacknowledgedTimeout.Milliseconds()))
		}); cerr != nil {
			return cerr
		}
		return err
	}}
	return lc.Listen(ctx, "tcp", addr)
}
