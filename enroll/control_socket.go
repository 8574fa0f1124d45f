package enroll

import (
	"context"
	"errors"
	"net"
	"os"
	"syscall"

	"kineshim/internal/cli/termsafe/grpctext"
	"kineshim/internal/fsutil"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// ListenControl opens the control socket, which only this user can use. It replaces a socket that
// an earlier process has left.
func ListenControl(path string) (net.Listener, error) {
	if err := fsutil.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	// before bind, because the file gets its mode from the socket
	lc := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error {
		var err error
		if cerr := c.Control(func(fd uintptr) { err = unix.Fchmod(int(fd), 0o600) }); cerr != nil {
			return cerr
		}
		return err
	}}
	return lc.Listen(context.Background(), "unix", path)
}

// dialControl connects to the node behind a control socket.
func dialControl(socket string) (*grpc.ClientConn, error) {
	return grpc.NewClient("unix:"+socket, append(grpctext.DialOptions(),
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())...)
}
