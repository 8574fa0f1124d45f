// Package apiservers finds out how many watch streams each Kubernetes API server has open, at both
// data nodes together. The load balancer infers from that whether it can reach its datastore.
// The package also has the TLS settings of the balancer's probes, and the API servers' health check.
package apiservers

import (
	"cmp"
	"context"
	"maps"
	"net"
	"net/netip"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "kineshim/proto"
	"kineshim/vip/apibalancer"
)

const (
	// maxClients limits a report. API servers have far more streams than other clients.
	maxClients = 64
	// askTimeout limits the request to the other node, which answers from memory.
	askTimeout = 500 * time.Millisecond
)

// Reporter reports this node's watch streams.
type Reporter struct {
	pb.UnimplementedApiServerPeerServer
	Streams func() map[netip.Addr]int
}

// Watches answers the other data node.
func (r Reporter) Watches(context.Context, *pb.WatchCountsRequest) (*pb.WatchCountsResponse, error) {
	own, err := net.InterfaceAddrs()
	if err != nil {
		return nil, status.Errorf(codes.Internal, "list this machine's addresses: %v", err)
	}
	report := &pb.WatchCountsResponse{Streams: map[string]uint32{}}
	for _, a := range own {
		if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr().IsGlobalUnicast() {
			report.Addresses = append(report.Addresses, p.Addr().String())
		}
	}
	streams := r.Streams()
	clients := slices.SortedFunc(maps.Keys(streams),
		func(a, b netip.Addr) int { return cmp.Compare(streams[b], streams[a]) })
	for _, client := range clients[:min(len(clients), maxClients)] {
		report.Streams[client.String()] = uint32(streams[client])
	}
	return report, nil
}

// Counter combines both nodes' reports. It isn't safe for concurrent use.
type Counter struct {
	Own  Reporter
	Peer pb.ApiServerPeerClient

	// peerAddresses outlast the other node's process, because its API server keeps running.
	peerAddresses []string
}

// Count implements apibalancer.Config.Watches.
func (c *Counter) Count(ctx context.Context, servers []netip.Addr) []int {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	own, ownErr := c.Own.Watches(ctx, nil)
	other, err := c.Peer.Watches(ctx, &pb.WatchCountsRequest{})
	switch {
	case ownErr != nil:
		return slices.Repeat([]int{apibalancer.Unknown}, len(servers))
	case err != nil: // a node that doesn't answer is assumed to serve no API server either
		other = &pb.WatchCountsResponse{Addresses: c.peerAddresses}
	}
	c.peerAddresses = other.GetAddresses()
	return count(servers, own, other)
}

// count adds up each server's streams. A data node's machine counts as one client, whichever of its
// addresses it connects from. own is the first report.
func count(servers []netip.Addr, reports ...*pb.WatchCountsResponse) []int {
	type machine struct {
		node    int // an index in reports, or -1
		address string
	}
	machineAt := func(address string, seenBy int) machine {
		if a, err := netip.ParseAddr(address); err == nil && a.IsLoopback() ||
			slices.Contains(reports[seenBy].GetAddresses(), address) {
			return machine{node: seenBy}
		}
		for i, r := range reports {
			if slices.Contains(r.GetAddresses(), address) {
				return machine{node: i}
			}
		}
		return machine{-1, address}
	}
	streams := map[machine]int{}
	for i, r := range reports {
		for client, n := range r.GetStreams() {
			streams[machineAt(client, i)] += int(n)
		}
	}
	counts := make([]int, len(servers))
	for i, s := range servers {
		counts[i] = streams[machineAt(s.String(), 0)]
	}
	return counts
}
