package peerguard

import (
	"context"
	"net"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"kineshim/internal/version"
	pb "kineshim/proto"
)

// echo answers an exchange with the caller's state, and implements nothing else.
type echo struct{ pb.UnimplementedPeerServer }

func (echo) Exchange(_ context.Context, s *pb.NodeState) (*pb.NodeState, error) { return s, nil }

func connect(t *testing.T, serve []grpc.ServerOption, dial []grpc.DialOption) pb.PeerClient {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer(serve...)
	pb.RegisterPeerServer(server, echo{})
	go server.Serve(listener)
	t.Cleanup(server.Stop)

	dial = append(dial, grpc.WithTransportCredentials(insecure.NewCredentials()))
	conn, err := grpc.NewClient(listener.Addr().String(), dial...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return pb.NewPeerClient(conn)
}

func TestGuard_RefusesAllButExchangesUntilTheUpgrade(t *testing.T) {
	for side, peer := range map[string]pb.PeerClient{
		"server": connect(t, new(Guard).ServerOptions(), nil),
		"client": connect(t, nil, new(Guard).DialOptions()),
	} {
		for _, step := range []struct {
			runs string
			want codes.Code
		}{
			{version.Oldest, codes.Unimplemented},
			{"0.6.0", codes.FailedPrecondition},
			{version.Version, codes.Unimplemented},
		} {
			if _, err := peer.Exchange(t.Context(), &pb.NodeState{Node: "node2", Version: step.runs}); err != nil {
				t.Fatalf("%s, beside %s: Exchange() = %v", side, step.runs, err)
			}

			if _, err := peer.BeginRebuild(t.Context(), &pb.BeginRebuildRequest{}); status.Code(err) != step.want {
				t.Errorf("%s, beside %s: BeginRebuild() = %v; want %v", side, step.runs, err, step.want)
			}

			stream, err := peer.Verify(t.Context(), &pb.VerifyRequest{})
			if err == nil {
				_, err = stream.Recv()
			}
			if status.Code(err) != step.want {
				t.Errorf("%s, beside %s: Verify() = %v; want %v", side, step.runs, err, step.want)
			}
		}
	}
}
