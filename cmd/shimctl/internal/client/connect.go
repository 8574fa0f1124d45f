package client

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

	"kineshim/cmd/shimctl/internal/render"
	"kineshim/internal/cli/termsafe/grpctext"
	"kineshim/proto"
)

// Node is a connection to a data node that has responded.
type Node struct {
	// Address is the node's address: a path, or host:port on another machine.
	Address string
	Conn    *grpc.ClientConn
	Control proto.ControlClient
	// Status is its first response.
	Status *proto.StatusResponse
	// skipped has the errors of the sockets that were tried before.
	skipped []error
}

// Close closes the connection.
func (n *Node) Close() { _ = n.Conn.Close() }

// SocketPaths returns the sockets to try, in order.
func (c *Client) SocketPaths() []string {
	if len(c.Sockets) > 0 {
		return c.Sockets
	}
	if paths := filepath.SplitList(os.Getenv(SocketEnv)); len(paths) > 0 {
		return paths
	}
	path, _ := serviceSocket() // explainSocket reports the error if it matters
	return []string{path}
}

// Connect returns the first node that responds and satisfies want; nil accepts any. The error lists
// every path that was tried, with the remedy.
func (c *Client) Connect(ctx context.Context, want func(*proto.StatusResponse) error) (*Node, error) {
	var tried []error
	for _, path := range c.targets() {
		n, err := c.Ask(ctx, path)
		if err == nil && want != nil {
			if err = want(n.Status); err != nil {
				n.Close()
				err = fmt.Errorf("%s: %w", path, err)
			}
		}
		if ctx.Err() != nil {
			if err == nil {
				n.Close()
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

// Open is connect for commands that run once. It prints the errors of skipped sockets to stderr.
func (c *Client) Open(ctx context.Context) (*Node, error) {
	n, err := c.Connect(ctx, nil)
	if err != nil {
		return nil, fmt.Errorf("no node is reachable\n%s", render.Indent(err.Error()))
	}
	for _, err := range n.skipped {
		fmt.Fprintf(c.stderr, "shimctl: %v\n", err)
	}
	if len(n.skipped) > 0 {
		fmt.Fprintf(c.stderr, "shimctl: using %s through %s instead\n", n.Status.GetNode(), n.Address)
	}
	return n, nil
}

// Ask connects to one node and requests its status.
func (c *Client) Ask(ctx context.Context, path string) (*Node, error) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	conn, err := c.Dial(ctx, path)
	if err != nil {
		return nil, err
	}
	n := &Node{Address: path, Conn: conn, Control: proto.NewControlClient(conn)}
	if n.Status, err = n.Control.Status(ctx, &proto.StatusRequest{}); err != nil {
		n.Close()
		if status.Code(err) == codes.DeadlineExceeded {
			return nil, fmt.Errorf("%s: timeout after %v: kineshim is hung or overloaded; check its log, or increase --timeout",
				path, c.Timeout)
		}
		if status.Code(err) == codes.FailedPrecondition {
			return nil, standingByError{ExplainCallError(path, err)}
		}
		return nil, ExplainCallError(path, err)
	}
	return n, nil
}

// Dial connects to a node, through its socket or remotely.
func (c *Client) Dial(ctx context.Context, way string) (*grpc.ClientConn, error) {
	if c.remote != nil {
		return c.dialRemote(ctx, way)
	}
	dialer := func(ctx context.Context) (net.Conn, error) { return (&net.Dialer{}).DialContext(ctx, "unix", way) }
	// Test the socket first, because gRPC would hide the reason for a failure, and retry.
	probe, err := dialer(ctx)
	if err != nil {
		return nil, c.explainSocket(ctx, way, err)
	}
	_ = probe.Close()
	return c.newConn(insecure.NewCredentials(), dialer)
}

func (c *Client) newConn(creds credentials.TransportCredentials,
	dial func(context.Context) (net.Conn, error)) (*grpc.ClientConn, error) {
	options := []grpc.DialOption{grpc.WithTransportCredentials(creds), grpc.WithNoProxy(),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return dial(ctx) })}
	if !c.PrintsJSON {
		options = append(options, grpctext.DialOptions()...)
	}
	return grpc.NewClient("passthrough:///kineshim", options...)
}

// Poll requests the status from the node that last responded, or finds another one. *n is nil if no
// node is reachable.
func (c *Client) Poll(ctx context.Context, n **Node) (*proto.StatusResponse, error) {
	if *n != nil {
		ask, cancel := context.WithTimeout(ctx, c.Timeout)
		st, err := (*n).Control.Status(ask, &proto.StatusRequest{})
		cancel()
		if err == nil {
			return st, nil
		}
		(*n).Close()
		*n = nil
	}
	fresh, err := c.Connect(ctx, nil)
	if err != nil {
		return nil, err
	}
	*n = fresh
	return fresh.Status, nil
}
