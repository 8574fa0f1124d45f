package clitest

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"google.golang.org/grpc"

	"kineshim/proto"
	"kineshim/status/checks/checkstest"
)

// FakeNode is a data node's control service as far as shimctl sees it. A nil function returns
// Unimplemented.
type FakeNode struct {
	proto.UnimplementedControlServer
	OnStatus          func(context.Context) (*proto.StatusResponse, error)
	OnPromote         func(context.Context, *proto.PromoteRequest) (*proto.PromoteResponse, error)
	OnPreviewForce    func(*proto.PreviewForceRequest) (*proto.PreviewForceResponse, error)
	OnSetPaused       func(*proto.SetPausedRequest) error
	OnRevoke          func(*proto.RevokeRequest) error
	OnRaiseLevel      func(*proto.RaiseLevelRequest) *proto.RaiseLevelResponse
	OnReplace         func(*proto.ReplaceRequest) *proto.ReplaceResponse
	OnUpgradePostgres func(*proto.UpgradePostgresRequest, grpc.ServerStreamingServer[proto.UpgradePostgresResponse]) error
	// AlonePreview and OnServeAlone are set together.
	AlonePreview  *proto.PreviewAloneResponse
	OnServeAlone  func(*proto.ServeAloneRequest) *proto.ServeAloneResponse
	Events        []*proto.HistoryEvent
	VerifyResults []*proto.VerifyResponse
	OnAcceptLoss  func(*proto.AcceptLossRequest) *proto.AcceptLossResponse

	mu       sync.Mutex // guards promoted
	promoted []*proto.PromoteRequest
}

func (c *FakeNode) Status(ctx context.Context, _ *proto.StatusRequest) (*proto.StatusResponse, error) {
	st, err := c.OnStatus(ctx)
	return checkstest.WithReport(st), err
}

func (c *FakeNode) Promote(ctx context.Context, r *proto.PromoteRequest) (*proto.PromoteResponse, error) {
	c.mu.Lock()
	c.promoted = append(c.promoted, r)
	c.mu.Unlock()
	if c.OnPromote == nil {
		return &proto.PromoteResponse{Done: true, Epoch: 5, TookMs: 280}, nil
	}
	return c.OnPromote(ctx, r)
}

// Promotions returns the requests that Promote has received.
func (c *FakeNode) Promotions() []*proto.PromoteRequest {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.promoted
}

func (c *FakeNode) PreviewForce(ctx context.Context, r *proto.PreviewForceRequest) (*proto.PreviewForceResponse,
	error) {
	if c.OnPreviewForce == nil {
		return c.UnimplementedControlServer.PreviewForce(ctx, r)
	}
	return c.OnPreviewForce(r)
}

func (c *FakeNode) SetPaused(ctx context.Context, r *proto.SetPausedRequest) (*proto.SetPausedResponse, error) {
	if c.OnSetPaused == nil {
		return c.UnimplementedControlServer.SetPaused(ctx, r)
	}
	return &proto.SetPausedResponse{}, c.OnSetPaused(r)
}

func (c *FakeNode) Revoke(_ context.Context, r *proto.RevokeRequest) (*proto.RevokeResponse, error) {
	return &proto.RevokeResponse{}, c.OnRevoke(r)
}

func (c *FakeNode) RaiseLevel(_ context.Context, r *proto.RaiseLevelRequest) (*proto.RaiseLevelResponse, error) {
	return c.OnRaiseLevel(r), nil
}

func (c *FakeNode) Replace(ctx context.Context, r *proto.ReplaceRequest) (*proto.ReplaceResponse, error) {
	if c.OnReplace == nil {
		return c.UnimplementedControlServer.Replace(ctx, r)
	}
	return c.OnReplace(r), nil
}

func (c *FakeNode) UpgradePostgres(r *proto.UpgradePostgresRequest,
	s grpc.ServerStreamingServer[proto.UpgradePostgresResponse]) error {
	return c.OnUpgradePostgres(r, s)
}

func (c *FakeNode) PreviewAlone(context.Context, *proto.PreviewAloneRequest) (*proto.PreviewAloneResponse, error) {
	return c.AlonePreview, nil
}

func (c *FakeNode) ServeAlone(_ context.Context, r *proto.ServeAloneRequest) (*proto.ServeAloneResponse, error) {
	return c.OnServeAlone(r), nil
}

func (c *FakeNode) Verify(r *proto.VerifyRequest, s grpc.ServerStreamingServer[proto.VerifyResponse]) error {
	if c.VerifyResults == nil {
		return c.UnimplementedControlServer.Verify(r, s)
	}
	for _, m := range c.VerifyResults {
		if err := s.Send(m); err != nil {
			return err
		}
	}
	return nil
}

func (c *FakeNode) AcceptLoss(ctx context.Context, r *proto.AcceptLossRequest) (*proto.AcceptLossResponse, error) {
	if c.OnAcceptLoss == nil {
		return c.UnimplementedControlServer.AcceptLoss(ctx, r)
	}
	return c.OnAcceptLoss(r), nil
}

func (c *FakeNode) History(context.Context, *proto.HistoryRequest) (*proto.HistoryResponse, error) {
	return &proto.HistoryResponse{Events: c.Events}, nil
}

// Serve starts a node's control socket, with any additional services, and returns its path.
func Serve(t *testing.T, c *FakeNode, also ...func(*grpc.Server)) string {
	t.Helper()
	path := filepath.Join(SocketDir(t), "control.sock")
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

// SocketDir is a directory whose path is short enough for a socket.
func SocketDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("/tmp", "shimctl")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

// Always returns the same status for every request.
func Always(st *proto.StatusResponse) func(context.Context) (*proto.StatusResponse, error) {
	return func(context.Context) (*proto.StatusResponse, error) { return st, nil }
}

// DeadSocket is the socket that a killed process leaves behind.
func DeadSocket(t *testing.T) string {
	t.Helper()
	path := filepath.Join(SocketDir(t), "dead.sock")
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	if err != nil {
		t.Fatal(err)
	}
	l.SetUnlinkOnClose(false)
	_ = l.Close()
	return path
}
