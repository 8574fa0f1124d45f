package sim

import (
	"context"
	"io"

	"kineshim/failover/control"
	pb "kineshim/proto"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// latency is about what a message between the data nodes takes.
const latency = ms / 2

var (
	errRefused = status.Error(codes.Unavailable, "error while dialing: connection refused")
	errReset   = status.Error(codes.Unavailable, "connection reset by peer")
)

// peerLink is the gRPC connection to the other data node. Like TCP, it holds a message while the
// link is cut.
type peerLink struct {
	pb.PeerClient
	from *process
}

// reach returns the other node's process once a packet has got there.
func (l peerLink) reach(ctx context.Context) (to *process, err error) {
	here, there := l.from.m, l.from.m.other()
	if err = l.from.work(ctx, latency); err == nil {
		err = l.from.until(ctx, func() (bool, error) {
			if to = there.process; to == nil && here.w.connected(here, there) {
				return false, errRefused
			}
			return to != nil && here.w.linked(here, there), nil
		})
	}
	return to, err
}

// transmit returns when a message from one process has arrived at another.
func transmit(ctx context.Context, from, to *process) error {
	if err := from.work(ctx, 0); err != nil {
		return err
	}
	if err := to.work(ctx, latency); err != nil {
		return err
	}
	return to.until(ctx, func() (bool, error) { return to.m.w.linked(from.m, to.m), nil })
}

// call makes a unary call. The request may be handled after the caller has given up.
func call[R any](ctx context.Context, l peerLink, handle func(*process, control.PeerServer) (*R, error)) (*R, error) {
	to, err := l.reach(ctx)
	if err != nil {
		return nil, err
	}
	var response *R
	done := make(chan error, 1)
	to.m.w.tasks.Go(func() {
		if to.work(to.ctx, 0) != nil {
			done <- errReset
			return
		}
		r, err := handle(to, control.PeerServer{Node: to.agent.Node})
		if response = r; transmit(ctx, to, l.from) != nil {
			err = errReset
		}
		done <- err
	})
	select {
	case err := <-done:
		if err != nil {
			return nil, err
		}
		return response, nil
	case <-ctx.Done():
		return nil, status.FromContextError(ctx.Err()).Err()
	}
}

func (l peerLink) Exchange(ctx context.Context, in *pb.NodeState, _ ...grpc.CallOption) (*pb.NodeState, error) {
	return call(ctx, l, func(to *process, s control.PeerServer) (*pb.NodeState, error) {
		out, err := s.Exchange(ctx, in)
		if err == nil {
			to.m.w.locked(func() { to.m.w.check.learned(to, in.Epoch) })
		}
		return out, err
	})
}

func (l peerLink) BeginRebuild(
	ctx context.Context, in *pb.BeginRebuildRequest, _ ...grpc.CallOption,
) (*pb.BeginRebuildResponse, error) {
	return call(ctx, l, func(_ *process, s control.PeerServer) (*pb.BeginRebuildResponse, error) {
		return s.BeginRebuild(ctx, in)
	})
}

func (l peerLink) Switchover(
	ctx context.Context, in *pb.PromoteRequest, _ ...grpc.CallOption,
) (*pb.PromoteResponse, error) {
	return call(ctx, l, func(_ *process, s control.PeerServer) (*pb.PromoteResponse, error) {
		return s.Switchover(ctx, in)
	})
}

func (l peerLink) Replace(
	ctx context.Context, in *pb.ReplaceRequest, _ ...grpc.CallOption,
) (*pb.ReplaceResponse, error) {
	return call(ctx, l, func(to *process, s control.PeerServer) (*pb.ReplaceResponse, error) {
		s.Enroller = to.control.Enroller
		return s.Replace(ctx, in)
	})
}

func (l peerLink) SetPaused(
	ctx context.Context, in *pb.SetPausedRequest, _ ...grpc.CallOption,
) (*pb.SetPausedResponse, error) {
	return call(ctx, l, func(_ *process, s control.PeerServer) (*pb.SetPausedResponse, error) {
		return s.SetPaused(ctx, in)
	})
}

func (l peerLink) RaiseLevel(
	ctx context.Context, in *pb.RaiseLevelRequest, _ ...grpc.CallOption,
) (*pb.RaiseLevelResponse, error) {
	return call(ctx, l, func(_ *process, s control.PeerServer) (*pb.RaiseLevelResponse, error) {
		return s.RaiseLevel(ctx, in)
	})
}

func (l peerLink) Migrate(ctx context.Context, _ ...grpc.CallOption) (pb.Peer_MigrateClient, error) {
	to, err := l.reach(ctx)
	if err != nil {
		return nil, err
	}
	// The server learns at once that the client has given up, even if the link is cut.
	serverCtx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(to.ctx, cancel)
	requests, responses := make(chan *pb.MigrateRequest, 2), make(chan *pb.MigrateResponse, 2)
	server := &stream[pb.MigrateRequest, pb.MigrateResponse]{ctx: serverCtx, here: to, there: l.from}
	client := &stream[pb.MigrateResponse, pb.MigrateRequest]{ctx: ctx, here: l.from, there: to}
	server.in, server.out, client.in, client.out = requests, responses, responses, requests
	to.m.w.tasks.Go(func() {
		defer stop()
		defer cancel()
		client.closed = control.PeerServer{Node: to.agent.Node}.Migrate(server)
		close(responses)
	})
	return client, nil
}

// stream is one end of a gRPC stream. Without a process at the other end, that is an operator on the
// same machine.
type stream[In, Out any] struct {
	grpcStream
	ctx         context.Context
	here, there *process
	in          <-chan *In
	out         chan<- *Out
	// closed is the status with which in was closed.
	closed error
}

// grpcStream has the methods that the product doesn't call.
type grpcStream interface {
	grpc.ClientStream
	grpc.ServerStream
}

func (s *stream[In, Out]) Context() context.Context { return s.ctx }

func (s *stream[In, Out]) Send(m *Out) error {
	if s.out != nil {
		s.out <- m
	}
	return nil
}

func (s *stream[In, Out]) SendAndClose(m *Out) error { return s.Send(m) }

func (s *stream[In, Out]) Recv() (*In, error) {
	select {
	case <-s.ctx.Done():
		return nil, status.FromContextError(s.ctx.Err()).Err()
	case m, open := <-s.in:
		switch {
		case s.there != nil && transmit(s.ctx, s.there, s.here) != nil:
			return nil, errReset
		case open:
			return m, nil
		case s.closed != nil:
			return nil, s.closed
		}
		return nil, io.EOF
	}
}
