package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"kineshim/internal/cli/termsafe/grpctext"
	"kineshim/proto"
)

// node is a connection to a data node that has responded.
type node struct {
	// socket is the node's address: a path, or host:port on another machine.
	socket  string
	conn    *grpc.ClientConn
	control proto.ControlClient
	// status is its first response.
	status *proto.StatusResponse
	// skipped has the errors of the sockets that were tried before.
	skipped []error
}

func (n *node) close() { _ = n.conn.Close() }

// socketPaths returns the sockets to try, in order.
func (a *app) socketPaths() []string {
	if len(a.sockets) > 0 {
		return a.sockets
	}
	if paths := filepath.SplitList(os.Getenv(socketEnv)); len(paths) > 0 {
		return paths
	}
	return []string{defaultSocket}
}

// connect returns the first node that responds and satisfies want; nil accepts any. The error lists
// every path that was tried, with the remedy.
func (a *app) connect(ctx context.Context, want func(*proto.StatusResponse) error) (*node, error) {
	var tried []error
	for _, path := range a.targets() {
		n, err := a.ask(ctx, path)
		if err == nil && want != nil {
			if err = want(n.status); err != nil {
				n.close()
				err = fmt.Errorf("%s: %w", path, err)
			}
		}
		if ctx.Err() != nil {
			if err == nil {
				n.close()
			}
			return nil, errors.New("interrupted")
		}
		if err == nil {
			n.skipped = tried
			return n, nil
		}
		tried = append(tried, err)
	}
	return nil, errors.Join(tried...)
}

// open is connect for commands that run once. It prints the errors of skipped sockets to stderr.
func (a *app) open(ctx context.Context) (*node, error) {
	n, err := a.connect(ctx, nil)
	if err != nil {
		return nil, fmt.Errorf("no node is reachable\n%s", indent(err.Error()))
	}
	for _, err := range n.skipped {
		fmt.Fprintf(a.stderr, "shimctl: %v\n", err)
	}
	if len(n.skipped) > 0 {
		fmt.Fprintf(a.stderr, "shimctl: using %s through %s instead\n", n.status.GetNode(), n.socket)
	}
	return n, nil
}

// ask connects to one node and requests its status.
func (a *app) ask(ctx context.Context, path string) (*node, error) {
	ctx, cancel := context.WithTimeout(ctx, a.timeout)
	defer cancel()
	conn, err := a.dial(ctx, path)
	if err != nil {
		return nil, err
	}
	n := &node{socket: path, conn: conn, control: proto.NewControlClient(conn)}
	if n.status, err = n.control.Status(ctx, &proto.StatusRequest{}); err != nil {
		n.close()
		if status.Code(err) == codes.DeadlineExceeded {
			return nil, fmt.Errorf("%s: timeout after %v: kineshim is hung or overloaded; check its log, or increase --timeout",
				path, a.timeout)
		}
		return nil, explainCallError(path, err)
	}
	return n, nil
}

// dial connects to a node, through its socket or remotely.
func (a *app) dial(ctx context.Context, way string) (*grpc.ClientConn, error) {
	if a.remote != nil {
		return a.dialRemote(ctx, way)
	}
	dialer := func(ctx context.Context) (net.Conn, error) { return (&net.Dialer{}).DialContext(ctx, "unix", way) }
	// Test the socket first, because gRPC would hide the reason for a failure, and retry.
	probe, err := dialer(ctx)
	if err != nil {
		return nil, a.explainSocket(ctx, way, err)
	}
	_ = probe.Close()
	return a.client(insecure.NewCredentials(), dialer)
}

func (a *app) client(creds credentials.TransportCredentials,
	dial func(context.Context) (net.Conn, error)) (*grpc.ClientConn, error) {
	options := []grpc.DialOption{grpc.WithTransportCredentials(creds), grpc.WithNoProxy(),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return dial(ctx) })}
	if !a.printsJSON {
		options = append(options, grpctext.DialOptions()...)
	}
	return grpc.NewClient("passthrough:///kineshim", options...)
}

// poll requests the status from the node that last responded, or finds another one. *n is nil if no
// node is reachable.
func (a *app) poll(ctx context.Context, n **node) (*proto.StatusResponse, error) {
	if *n != nil {
		ask, cancel := context.WithTimeout(ctx, a.timeout)
		st, err := (*n).control.Status(ask, &proto.StatusRequest{})
		cancel()
		if err == nil {
			return st, nil
		}
		(*n).close()
		*n = nil
	}
	fresh, err := a.connect(ctx, nil)
	if err != nil {
		return nil, err
	}
	*n = fresh
	return fresh.status, nil
}
