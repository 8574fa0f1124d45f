package databases

import (
	"context"
	"errors"
	"io"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"kineshim/databases/appdump"
	"kineshim/internal/config"
	pb "kineshim/proto"
)

// fakePeer is the other server, and its end of an import.
type fakePeer struct {
	pb.DatabasesClient
	grpc.ClientStream
	dropError     error
	dropped, dump string
	committed     bool
}

func (p *fakePeer) Drop(_ context.Context, r *pb.DatabaseRequest, _ ...grpc.CallOption) (*pb.DatabaseNotes, error) {
	p.dropped += r.Name
	return nil, p.dropError
}

func (p *fakePeer) Import(context.Context, ...grpc.CallOption) (pb.Databases_ImportClient, error) {
	return p, nil
}

func (p *fakePeer) Send(r *pb.ImportDatabaseRequest) error {
	p.dump += string(r.Data)
	return nil
}

func (p *fakePeer) CloseAndRecv() (*pb.DatabaseNotes, error) {
	p.committed = true
	return nil, nil
}

// upload is shimctl's end of an import. It sends one byte per message, and then returns end.
type upload struct {
	grpc.ServerStream
	name, dump string
	end        error
}

func (u *upload) Context() context.Context             { return context.Background() }
func (u *upload) SendAndClose(*pb.DatabaseNotes) error { return nil }

func (u *upload) Recv() (*pb.ImportDatabaseRequest, error) {
	if u.dump == "" {
		return nil, u.end
	}
	r := &pb.ImportDatabaseRequest{Name: u.name, Replace: true, Data: []byte(u.dump[:1])}
	u.dump = u.dump[1:]
	return r, nil
}

func newRouter(primary bool, peer *fakePeer) Router {
	return Router{Peer: peer, Own: &Primary{
		Data:    appdump.Databases{IsPrimary: func() bool { return primary }},
		Current: func() config.Node { return config.Node{} },
	}}
}

func TestRouter_StandbyForwardsDropOnce(t *testing.T) {
	for fromPeer, want := range map[codes.Code]codes.Code{
		codes.OK:                 codes.OK,
		codes.FailedPrecondition: codes.FailedPrecondition,
		codes.Unavailable:        codes.Unknown, // shimctl would attribute it to the standby
	} {
		peer := &fakePeer{dropError: status.Error(fromPeer, "injected")}
		_, err := newRouter(false, peer).Drop(t.Context(), &pb.DatabaseRequest{Name: "shop"})

		if got := status.Code(err); got != want || peer.dropped != "shop" {
			t.Errorf("peer returns %v: got %v after dropping %q, want %v and shop", fromPeer, got, peer.dropped, want)
		}
	}
}

// Closing the primary's stream after an interruption would replace a database with part of a dump.
func TestRouter_CommitsOnlyCompleteImport(t *testing.T) {
	for end, want := range map[error]error{io.EOF: nil, context.Canceled: context.Canceled} {
		peer := new(fakePeer)
		err := newRouter(false, peer).Import(&upload{name: "shop", dump: "abc", end: end})

		if !errors.Is(err, want) || peer.dump != "abc" {
			t.Errorf("after %v: Import() = %v with dump %q, want %v with abc", end, err, peer.dump, want)
		}
		if complete := want == nil; peer.committed != complete {
			t.Errorf("after %v: committed = %t, want %t", end, peer.committed, complete)
		}
	}
}

func TestRouter_PrimaryRefusesImportIntoUnconfiguredDatabase(t *testing.T) {
	err := newRouter(true, new(fakePeer)).Import(&upload{name: "kubernetes", dump: "abc", end: io.EOF})
	expectError(t, err, `"kubernetes" is not configured`)
}
