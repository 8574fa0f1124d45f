// Package firewall finds ports of the virtual address that only one server's firewall lets through.
//
// The servers probe each other at their own addresses. A port that both block is no finding, because such
// firewalls may well admit the real clients.
package firewall

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/internal/timers"
	pb "kineshim/proto"
)

const (
	// A check is repeated after checkEvery, or after retryEvery if it had no result. Firewalls often log what
	// they block, so a port that is blocked on purpose is probed only every quietEvery.
	checkEvery, retryEvery, quietEvery = 15 * time.Second, time.Second, 2 * time.Minute
	// checkTimeout allows for a probe in each direction.
	checkTimeout = 3 * probeTimeout
	// maxPorts limits a request.
	maxPorts = 64
)

// webPorts are those of the ingress controller. They count only while something answers there.
var webPorts = []uint32{80, 443}

// Checker checks this server's firewall, and probes the other one's on request.
type Checker struct {
	pb.UnimplementedPortsPeerServer
	Config func() config.Node
	Peer   pb.PortsPeerClient
	// Resolve returns the IP address in a host:port.
	Resolve func(ctx context.Context, address string) (netip.Addr, error)

	last atomic.Pointer[health.Condition]
}

// Conditions returns the last result, if there is one. It doesn't block.
func (c *Checker) Conditions() []health.Condition {
	if last := c.last.Load(); last != nil {
		return []health.Condition{*last}
	}
	return nil
}

// Run checks until ctx is canceled.
func (c *Checker) Run(ctx context.Context) {
	for {
		result, pause := c.check(ctx)
		c.last.Store(&result)
		if !timers.Sleep(ctx, pause) {
			return
		}
	}
}

func (c *Checker) check(ctx context.Context) (_ health.Condition, pause time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	cfg := c.Config()
	if len(cfg.VIPs) == 0 {
		return health.Pass(health.PortBlocked, cfg.Name), checkEvery
	}
	keys := sharedPorts(cfg)
	ports := slices.AppendSeq(slices.Clone(webPorts), maps.Keys(keys))
	slices.Sort(ports)
	here, err := c.Peer.Probe(ctx, &pb.ProbePortsRequest{Ports: slices.Compact(ports)})
	if status.Code(err) == codes.Unimplemented {
		return health.NotSupported(health.PortBlocked, cfg.Name), checkEvery
	}
	var there []portState
	if err == nil {
		there, err = c.probeOther(ctx, here.GetFiltered())
	}
	if err != nil {
		return health.Unsure(health.PortBlocked, cfg.Name,
			"The servers can't probe each other: "+status.Convert(err).Message()), retryEvery
	}
	result := compare(cfg, keys, here.GetFiltered(), there)
	if len(there) > 0 && !result.Fails() {
		return result, quietEvery
	}
	return result, checkEvery
}

// compare judges the ports that are blocked here by their states on the other server.
func compare(cfg config.Node, keys map[uint32]string, blocked []uint32, there []portState) health.Condition {
	c := health.Fail(health.PortBlocked, cfg.Name, "A firewall on %s blocks a port that clients need.", cfg.Name)
	for i, port := range blocked {
		purpose, ours := keys[port]
		if there[i] == filtered || there[i] == closed && !ours {
			continue
		}
		if !ours {
			purpose = "websites"
		}
		c = c.Because(fmt.Sprintf("TCP port %d (%s) is blocked on %s, but not on %s", port, purpose, cfg.Name, cfg.Other())).
			Do(fmt.Sprintf("in the firewall of %s, open TCP port %d for its clients and for %s", cfg.Name, port, cfg.Other()))
	}
	return c.PassIfEmpty()
}

// sharedPorts returns the ports that applications and Kubernetes use at the virtual address, with their keys.
func sharedPorts(cfg config.Node) map[uint32]string {
	keys := map[uint32]string{}
	for _, l := range cfg.Listeners() {
		host, text, _ := net.SplitHostPort(l.Address) // the configuration is valid
		port, _ := strconv.ParseUint(text, 10, 16)
		everywhere := host == "" || net.ParseIP(host).IsUnspecified()
		forOperators := l.Address == cfg.ControlListen || l.Address == cfg.HTTPListen
		if l.Virtual || everywhere && !forOperators {
			keys[uint32(port)] = l.Key
		}
	}
	return keys
}

func (c *Checker) probeOther(ctx context.Context, ports []uint32) ([]portState, error) {
	if len(ports) > maxPorts {
		return nil, status.Errorf(codes.InvalidArgument, "%d ports; the limit is %d", len(ports), maxPorts)
	}
	cfg := c.Config()
	host, err := c.Resolve(ctx, cfg.Members[cfg.Other()].Peer)
	if err != nil {
		return nil, err
	}
	return probeAll(ctx, host, ports)
}

// Probe implements the RPC.
func (c *Checker) Probe(ctx context.Context, in *pb.ProbePortsRequest) (*pb.ProbePortsResponse, error) {
	states, err := c.probeOther(ctx, in.GetPorts())
	if err != nil {
		return nil, err
	}
	out := &pb.ProbePortsResponse{}
	for i, state := range states {
		if state == filtered {
			out.Filtered = append(out.Filtered, in.GetPorts()[i])
		}
	}
	return out, nil
}
