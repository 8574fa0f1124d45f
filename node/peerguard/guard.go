// Package peerguard refuses gRPC calls from and to a server whose version is too old.
//
// The exchange of states is exempt. From it, each server knows that the other one is running, whether
// it serves, and how much WAL it has. Without that, either could be advised to abandon the other.
package peerguard

import (
	"context"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"kineshim/internal/version"
	pb "kineshim/proto"
)

// Guard learns the other server's version from the exchanges that pass through it. The zero value is
// ready, and safe for concurrent use.
type Guard struct {
	last atomic.Pointer[verdict]
}

type verdict struct {
	version string
	refusal error
}

// note takes the state that the other server has sent.
func (g *Guard) note(message any) {
	state := message.(*pb.NodeState)
	if last := g.last.Load(); last != nil && last.version == state.GetVersion() {
		return
	}

	next := verdict{version: state.GetVersion()}
	if err := version.CheckServer(state.GetNode(), state.GetVersion()); err != nil {
		next.refusal = status.Error(codes.FailedPrecondition, err.Error())
	}
	g.last.Store(&next)
}

func (g *Guard) refusal() error {
	if last := g.last.Load(); last != nil {
		return last.refusal
	}
	return nil
}

// ServerOptions guard the calls from the other server. They must precede other interceptors.
func (g *Guard) ServerOptions() []grpc.ServerOption {
	return []grpc.ServerOption{grpc.ChainUnaryInterceptor(g.serveUnary), grpc.ChainStreamInterceptor(g.serveStream)}
}

// DialOptions guard the calls to the other server.
func (g *Guard) DialOptions() []grpc.DialOption {
	return []grpc.DialOption{grpc.WithChainUnaryInterceptor(g.callUnary), grpc.WithChainStreamInterceptor(g.callStream)}
}

func (g *Guard) serveUnary(
	ctx context.Context, request any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler,
) (any, error) {
	isExchange := info.FullMethod == pb.Peer_Exchange_FullMethodName
	if err := g.refusal(); err != nil && !isExchange {
		return nil, err
	}

	response, err := next(ctx, request)
	if err == nil && isExchange { // a replaced server's exchange fails
		g.note(request)
	}
	return response, err
}

func (g *Guard) serveStream(
	server any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, next grpc.StreamHandler,
) error {
	if err := g.refusal(); err != nil {
		return err
	}
	return next(server, stream)
}

func (g *Guard) callUnary(
	ctx context.Context, method string, request, response any, conn *grpc.ClientConn, next grpc.UnaryInvoker,
	options ...grpc.CallOption,
) error {
	isExchange := method == pb.Peer_Exchange_FullMethodName
	if err := g.refusal(); err != nil && !isExchange {
		return err
	}

	err := next(ctx, method, request, response, conn, options...)
	if err == nil && isExchange {
		g.note(response)
	}
	return err
}

func (g *Guard) callStream(
	ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, next grpc.Streamer,
	options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	if err := g.refusal(); err != nil {
		return nil, err
	}
	return next(ctx, desc, conn, method, options...)
}
