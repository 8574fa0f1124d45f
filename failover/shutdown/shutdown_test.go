package shutdown

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	pb "kineshim/proto"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

type peerFunc func(context.Context, *pb.ShutdownState) (*pb.ShutdownState, error)

func (f peerFunc) Exchange(ctx context.Context, s *pb.ShutdownState, _ ...grpc.CallOption) (*pb.ShutdownState, error) {
	return f(ctx, s)
}

func (peerFunc) Checkpoint(context.Context, *pb.CheckpointRequest, ...grpc.CallOption) (*pb.CheckpointResponse, error) {
	return nil, status.Error(codes.Unimplemented, "as in 0.7.0")
}

// newCoordinator returns that of the node named "primary" or "standby".
func newCoordinator(self string, peer peerFunc) *Coordinator {
	return New(Config{Self: self, Voter: logOf(paired, paired), Peer: peer, Pair: func() {}, Heartbeat: func() {},
		Postgres: &fakePostgres{takes: 3 * time.Second},
		Log:      slog.New(slog.DiscardHandler)})
}

func request(c *Coordinator, d time.Duration) error {
	_, err := ControlServer{Coordinator: c}.Shutdown(context.Background(), &pb.ShutdownRequest{ForMs: d.Milliseconds()})
	return err
}

func TestCoordinator_StopsInOrder(t *testing.T) {
	for _, at := range [][]string{{"primary"}, {"standby"}, {"primary", "standby"}} {
		t.Run(strings.Join(at, " and "), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				nodes := map[string]*Coordinator{}
				for name, other := range map[string]string{"primary": "standby", "standby": "primary"} {
					nodes[name] = newCoordinator(name,
						func(ctx context.Context, s *pb.ShutdownState) (*pb.ShutdownState, error) {
							return PeerServer{Coordinator: nodes[other]}.Exchange(ctx, s)
						})
				}
				events := make(chan string, 6)
				began := time.Now()
				var all sync.WaitGroup
				for name, c := range nodes {
					all.Go(func() {
						<-c.Begun()
						c.AwaitTurn()
						events <- name + " stops"
						time.Sleep(2 * time.Second)
						events <- name + " has stopped"
						c.AgentStopped()
						events <- "voter"
						c.Hold(t.Context(), nil, nil)
						if d := time.Since(began); d != time.Minute || !c.note(nil) {
							t.Errorf("the %s starts after %v; other node stopped: %v", name, d, c.note(nil))
						}
					})
					if slices.Contains(at, name) {
						all.Go(func() {
							if err := request(c, time.Minute); err != nil {
								t.Error(err)
							}
						})
					}
				}
				all.Wait()
				for _, want := range []string{"primary stops", "primary has stopped", "standby stops", "standby has stopped"} {
					if got := <-events; got != want {
						t.Fatalf("got %q, want %q", got, want)
					}
				}
			})
		})
	}
}

func TestCoordinator_LimitsWaitForOtherNode(t *testing.T) {
	for name, c := range map[string]struct {
		err  error
		want time.Duration
	}{"down": {status.Error(codes.Unavailable, ""), silentFor}, "never stops": {nil, peerTimeout}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				node := newCoordinator("primary", func(context.Context, *pb.ShutdownState) (*pb.ShutdownState, error) {
					return &pb.ShutdownState{Begun: true}, c.err
				})
				if err := request(node, time.Minute); err != nil {
					t.Fatal(err)
				}
				began := time.Now()
				node.AgentStopped()
				if d := time.Since(began); d < c.want || d > c.want+exchangeEvery || node.note(nil) {
					t.Errorf("waited %v, want %v; other node stopped: %v", d, c.want, node.note(nil))
				}
			})
		})
	}
}

func TestCoordinator_DoesNotBegin(t *testing.T) {
	c := newCoordinator("primary", nil)
	for d, want := range map[time.Duration]string{
		0: "started again", -time.Minute: "between", MaxDuration + time.Second: "between",
	} {
		if err := request(c, d); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("for %v: got %v, want %q", d, err, want)
		}
	}
	over := &pb.ShutdownState{Begun: true, Stopped: true}
	if _, err := (PeerServer{Coordinator: c}).Exchange(t.Context(), over); err != nil || c.HasBegun() || c.note(nil) {
		t.Errorf("error %v, begun %v, other node stopped %v", err, c.HasBegun(), c.note(nil))
	}
}
