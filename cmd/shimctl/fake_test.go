package main

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"google.golang.org/grpc"

	"kineshim/proto"
)

// control is a data node's control service as far as shimctl sees it. A nil function returns
// Unimplemented.
type control struct {
	proto.UnimplementedControlServer
	status  func(context.Context) (*proto.StatusResponse, error)
	promote func(context.Context, *proto.PromoteRequest) (*proto.PromoteResponse, error)
	preview func(*proto.PreviewForceRequest) (*proto.PreviewForceResponse, error)
	paused  func(*proto.SetPausedRequest) error
	revoke  func(*proto.RevokeRequest) error
	raise   func(*proto.RaiseLevelRequest) *proto.RaiseLevelResponse
	replace func(*proto.ReplaceRequest) *proto.ReplaceResponse
	upgrade func(*proto.UpgradePostgresRequest, grpc.ServerStreamingServer[proto.UpgradePostgresResponse]) error
	// previewAlone and serveAlone are set together.
	previewAlone *proto.PreviewAloneResponse
	serveAlone   func(*proto.ServeAloneRequest) *proto.ServeAloneResponse
	events       []*proto.HistoryEvent
	verify       []*proto.VerifyResponse
	acceptLoss   func(*proto.AcceptLossRequest) *proto.AcceptLossResponse

	mu       sync.Mutex // guards promoted
	promoted []*proto.PromoteRequest
}

func (c *control) Status(ctx context.Context, _ *proto.StatusRequest) (*proto.StatusResponse, error) {
	return c.status(ctx)
}

func (c *control) Promote(ctx context.Context, r *proto.PromoteRequest) (*proto.PromoteResponse, error) {
	c.mu.Lock()
	c.promoted = append(c.promoted, r)
	c.mu.Unlock()
	if c.promote == nil {
		return &proto.PromoteResponse{Done: true, Epoch: 5, TookMs: 280}, nil
	}
	return c.promote(ctx, r)
}

func (c *control) promotions() []*proto.PromoteRequest {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.promoted
}

func (c *control) PreviewForce(ctx context.Context, r *proto.PreviewForceRequest) (*proto.PreviewForceResponse, error) {
	if c.preview == nil {
		return c.UnimplementedControlServer.PreviewForce(ctx, r)
	}
	return c.preview(r)
}

func (c *control) SetPaused(ctx context.Context, r *proto.SetPausedRequest) (*proto.SetPausedResponse, error) {
	if c.paused == nil {
		return c.UnimplementedControlServer.SetPaused(ctx, r)
	}
	return &proto.SetPausedResponse{}, c.paused(r)
}

func (c *control) Revoke(_ context.Context, r *proto.RevokeRequest) (*proto.RevokeResponse, error) {
	return &proto.RevokeResponse{}, c.revoke(r)
}

func (c *control) RaiseLevel(_ context.Context, r *proto.RaiseLevelRequest) (*proto.RaiseLevelResponse, error) {
	return c.raise(r), nil
}

func (c *control) Replace(ctx context.Context, r *proto.ReplaceRequest) (*proto.ReplaceResponse, error) {
	if c.replace == nil {
		return c.UnimplementedControlServer.Replace(ctx, r)
	}
	return c.replace(r), nil
}

func (c *control) UpgradePostgres(r *proto.UpgradePostgresRequest,
	s grpc.ServerStreamingServer[proto.UpgradePostgresResponse]) error {
	return c.upgrade(r, s)
}

func (c *control) PreviewAlone(context.Context, *proto.PreviewAloneRequest) (*proto.PreviewAloneResponse, error) {
	return c.previewAlone, nil
}

func (c *control) ServeAlone(_ context.Context, r *proto.ServeAloneRequest) (*proto.ServeAloneResponse, error) {
	return c.serveAlone(r), nil
}

func (c *control) Verify(r *proto.VerifyRequest, s grpc.ServerStreamingServer[proto.VerifyResponse]) error {
	if c.verify == nil {
		return c.UnimplementedControlServer.Verify(r, s)
	}
	for _, m := range c.verify {
		if err := s.Send(m); err != nil {
			return err
		}
	}
	return nil
}

func (c *control) AcceptLoss(ctx context.Context, r *proto.AcceptLossRequest) (*proto.AcceptLossResponse, error) {
	if c.acceptLoss == nil {
		return c.UnimplementedControlServer.AcceptLoss(ctx, r)
	}
	return c.acceptLoss(r), nil
}

func (c *control) History(context.Context, *proto.HistoryRequest) (*proto.HistoryResponse, error) {
	return &proto.HistoryResponse{Events: c.events}, nil
}

// serve starts a node's control socket, with any additional services, and returns its path.
func serve(t *testing.T, c *control, also ...func(*grpc.Server)) string {
	t.Helper()
	path := filepath.Join(socketDir(t), "control.sock")
	l, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	s := grpc.NewServer()
	proto.RegisterControlServer(s, c)
	for _, register := range also {
		register(s)
	}
	done := make(chan struct{})
	go func() { defer close(done); _ = s.Serve(l) }()
	t.Cleanup(func() { s.Stop(); <-done })
	return path
}

// socketDir is a directory whose path is short enough for a socket.
func socketDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("/tmp", "shimctl")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

// always returns the same status for every request.
func always(st *proto.StatusResponse) func(context.Context) (*proto.StatusResponse, error) {
	return func(context.Context) (*proto.StatusResponse, error) { return st, nil }
}

// deadSocket is the socket that a killed process leaves behind.
func deadSocket(t *testing.T) string {
	t.Helper()
	path := filepath.Join(socketDir(t), "dead.sock")
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	if err != nil {
		t.Fatal(err)
	}
	l.SetUnlinkOnClose(false)
	_ = l.Close()
	return path
}
