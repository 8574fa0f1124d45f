package kineshim

import (
	"context"
	"math"
	"net"

	"kineshim/kineshim/caller"
	"kineshim/kineshim/membudget"
	"kineshim/kineshim/wire"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/proto"
)

// innerConn is an in-process connection to the endpoint itself. Multi-call operations that this
// node runs for a client, such as waiting for a lock, use it so that each call is authorized,
// limited, forwarded and retried like the client's own.
type innerConn struct {
	*grpc.ClientConn
	server *grpc.Server
}

// innerBuffer is the size of the connection's buffer.
const innerBuffer = 64 << 10

// connectInner opens the connection.
func (e *Endpoint) connectInner() error {
	listener := bufconn.Listen(innerBuffer)
	conn, err := grpc.NewClient("passthrough:///kineshim",
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32)),
		grpc.WithUnaryInterceptor(innerUnary),
		grpc.WithStreamInterceptor(innerStream))
	if err != nil {
		return err
	}
	e.inner = innerConn{conn, grpc.NewServer(e.serverOptions(fromInside)...)}
	registerEtcd(wire.Registrar{Server: e.inner.server})
	e.registerConcurrency(wire.Registrar{Server: e.inner.server})
	e.background.Go(func() { _ = e.inner.server.Serve(listener) }) // returns on close
	return nil
}

// OwnConn returns a connection for this node's own requests, which have an operator's permissions.
func (e *Endpoint) OwnConn() grpc.ClientConnInterface { return e.inner }

// close closes the connection and cancels its calls.
func (c innerConn) close() {
	_ = c.ClientConn.Close() // fails only if already closed
	c.server.Stop()
}

// forClient returns a context for calls on behalf of the client in ctx, with that client's metadata
// and credentials.
func (e *Endpoint) forClient(ctx context.Context) context.Context {
	return metadata.NewOutgoingContext(ctx, caller.ClientMetadata(ctx, e.opt.Node))
}

// ownUnlessForClient gives a call the node's permissions unless it is made for a client. The
// keep-alive stream for the leases of waiting locks is shared by all clients.
func ownUnlessForClient(ctx context.Context) context.Context {
	if md, _ := metadata.FromOutgoingContext(ctx); len(md.Get(caller.ForwardedKey)) > 0 {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, caller.OperatorKey, "true")
}

func innerUnary(
	ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, call grpc.UnaryInvoker, o ...grpc.CallOption,
) error {
	ctx = ownUnlessForClient(ctx)
	err := membudget.Relay(ctx, func() error {
		return call(withAllowance(ctx, membudget.Allowance(ctx)), method, req, reply, cc, o...)
	})
	if err == nil {
		countReceived(ctx, reply)
	}
	return err
}

func innerStream(
	ctx context.Context, d *grpc.StreamDesc, cc *grpc.ClientConn, method string, call grpc.Streamer, o ...grpc.CallOption,
) (grpc.ClientStream, error) {
	stream, err := call(withAllowance(ownUnlessForClient(ctx), membudget.StreamAllowance(ctx)), d, cc, method, o...)
	if err != nil {
		return nil, err
	}
	return countedStream{stream, ctx}, nil
}

func withAllowance(ctx context.Context, allowance []string) context.Context {
	for _, value := range allowance {
		ctx = metadata.AppendToOutgoingContext(ctx, caller.AllowanceKey, value)
	}
	return ctx
}

// countReceived counts a response for the JSON gateway, whose client reads it long after gRPC has
// released it.
func countReceived(ctx context.Context, response any) {
	if m, ok := response.(proto.Message); ok {
		membudget.Received(ctx, int64(proto.Size(m)))
	}
}

// countedStream counts each message until the next one is requested.
type countedStream struct {
	grpc.ClientStream
	ctx context.Context
}

// RecvMsg receives the next message.
func (s countedStream) RecvMsg(m any) error {
	membudget.Received(s.ctx, 0)
	err := s.ClientStream.RecvMsg(m)
	if err == nil {
		countReceived(s.ctx, m)
	}
	return err
}
