package apiservers

import (
	"context"
	"net/netip"
	"slices"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "kineshim/proto"
)

type peerAnswer struct {
	report *pb.WatchCountsResponse
	err    error
}

func (p *peerAnswer) Watches(context.Context, *pb.WatchCountsRequest,
	...grpc.CallOption) (*pb.WatchCountsResponse, error) {
	return p.report, p.err
}

func TestCounter_AddsUpBothNodes(t *testing.T) {
	at := netip.MustParseAddr
	// The other server is 198.51.100.2 to the members, and connects to the virtual address from 203.0.113.2.
	servers := []netip.Addr{at("127.0.0.1"), at("198.51.100.2"), at("198.51.100.9")}
	here := map[netip.Addr]int{at("127.0.0.1"): 50, at("::1"): 6, at("203.0.113.2"): 20, at("198.51.100.9"): 1}
	peer := &peerAnswer{}
	c := Counter{Own: Reporter{Streams: func() map[netip.Addr]int { return here }}, Peer: peer}
	for _, step := range []struct {
		name   string
		answer peerAnswer
		want   []int
	}{
		{"both run", peerAnswer{report: &pb.WatchCountsResponse{Addresses: []string{"198.51.100.2", "203.0.113.2"},
			Streams: map[string]uint32{"127.0.0.1": 36, "198.51.100.9": 2}}}, []int{56, 56, 3}},
		{"the other is stopped", peerAnswer{err: status.Error(codes.Unavailable, "")}, []int{56, 20, 1}},
	} {
		*peer = step.answer
		if got := c.Count(t.Context(), servers); !slices.Equal(got, step.want) {
			t.Errorf("%s: got %v, want %v", step.name, got, step.want)
		}
	}
}
