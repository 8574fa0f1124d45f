package shutdown

import (
	"context"
	"fmt"
	"net"
	"time"

	"kineshim/internal/timers"
	pb "kineshim/proto"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const heartbeatEvery = 250 * time.Millisecond

// Describe explains the state of a node that has been shut down, for operators.
func (c *Coordinator) Describe() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return fmt.Sprintf("stopped by shimctl shutdown until %s. To start now, on both servers: systemctl restart kineshim",
		c.until.Format("2006-01-02 15:04:05 MST"))
}

// Hold waits until the node is to start again, or ctx is done. Meanwhile it answers shimctl on the
// control socket ln, unless that is nil. failure is what went wrong while the node stopped, or nil.
func (c *Coordinator) Hold(ctx context.Context, ln net.Listener, failure error) {
	if ln != nil {
		s := grpc.NewServer(grpc.UnknownServiceHandler(func(any, grpc.ServerStream) error {
			return status.Error(codes.FailedPrecondition, c.Describe())
		}))
		pb.RegisterShutdownControlServer(s, heldServer{c: c, failure: failure})
		served := make(chan error, 1)
		go func() { served <- s.Serve(ln) }()
		defer func() {
			s.Stop()
			if err := <-served; err != nil && ctx.Err() == nil {
				c.cfg.Log.Warn("the control socket failed during the shutdown", "error", err)
			}
		}()
	}
	// Even if the time is already up, shimctl gets to see the result.
	left := max(MinDuration, time.Duration(c.state().GetStartsInMs())*time.Millisecond)
	ctx, cancel := context.WithTimeout(ctx, left)
	defer cancel()
	for c.cfg.Heartbeat(); timers.Sleep(ctx, heartbeatEvery); {
		c.cfg.Heartbeat()
	}
}

// heldServer serves shimctl once the node has stopped.
type heldServer struct {
	pb.UnimplementedShutdownControlServer
	c       *Coordinator
	failure error
}

// Shutdown reports the result. A repeated request doesn't change when the node starts.
func (s heldServer) Shutdown(context.Context, *pb.ShutdownRequest) (*pb.ShutdownResponse, error) {
	r := s.c.Result()
	if s.failure != nil {
		r.Error = s.failure.Error()
	}
	return r, nil
}
