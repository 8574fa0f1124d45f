// Package firewall finds ports of the virtual address that only one server's firewall lets through.
//
// The servers probe each other at their own addresses. A port that both block is no finding, because such
// firewalls may well admit the real clients.
package firewall

import (
	"context"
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
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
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
	// webChecks is how many checks in a row must find a web port blocked. Together they outlast the 50 seconds
	// for which Kubernetes considers a dead Node ready.
	webChecks = 5
)

// webPorts are those of the ingress controller. They count only while something answers there. With ServiceLB,
// kube-proxy sends each probe to a random pod, so a dead pod looks like a firewall.
var webPorts = []uint32{80, 443}

// Checker checks this server's firewall, and probes the other one's on request.
type Checker struct {
	pb.UnimplementedPortsPeerServer
	Config func() config.Node
	Peer   pb.PortsPeerClient
	// Resolve returns the IP address in a host:port.
	Resolve func(ctx context.Context, address string) (netip.Addr, error)
	// UnreadyNodes returns the names of the Kubernetes Nodes that aren't ready.
	UnreadyNodes func(ctx context.Context) ([]string, error)

	last atomic.Pointer[health.Condition]
	// blockedFor counts the checks in a row that have found each port blocked. Only Run uses it.
	blockedFor map[uint32]int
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
		return health.Pass(healthcode.PortBlocked, cfg.Name), checkEvery
	}
	keys := sharedPorts(cfg)
	ports := slices.AppendSeq(slices.Clone(webPorts), maps.Keys(keys))
	slices.Sort(ports)
	here, err := c.Peer.Probe(ctx, &pb.ProbePortsRequest{Ports: slices.Compact(ports)})
	var there []portState
	if err == nil {
		there, err = c.probeOther(ctx, here.GetFiltered())
	}
	if err != nil {
		c.blockedFor = nil
		return health.Unsure(healthcode.PortBlocked, cfg.Name, observed.CheckError{Err: status.Convert(err).Message()}),
			retryEvery
	}

	blocked := blockedOnlyHere(keys, here.GetFiltered(), there)
	result := c.judge(ctx, cfg, keys, blocked)
	if len(there) > 0 && len(blocked) == 0 {
		return result, quietEvery
	}
	return result, checkEvery
}

// blockedOnlyHere selects from the ports that are blocked here by their states on the other server.
func blockedOnlyHere(keys map[uint32]string, blocked []uint32, there []portState) (only []uint32) {
	for i, port := range blocked {
		_, ours := keys[port]
		if there[i] == open || (there[i] == closed && ours) {
			only = append(only, port)
		}
	}
	return only
}

// judge returns the result of a check that has found these ports blocked only here.
func (c *Checker) judge(ctx context.Context, cfg config.Node, keys map[uint32]string, blocked []uint32,
) health.Condition {
	before := c.blockedFor
	c.blockedFor = map[uint32]int{}

	var proven []observed.BlockedPort
	var doubt observed.SilentWebPort
	for _, port := range blocked {
		key, ours := keys[port]
		if !ours {
			silent, nodesAreReady := c.silentWebPort(ctx, port)
			if nodesAreReady {
				c.blockedFor[port] = before[port] + 1
			}
			if c.blockedFor[port] < webChecks {
				doubt = silent
				continue
			}
		}
		proven = append(proven, observed.BlockedPort{Number: port, Key: key})
	}

	switch {
	case len(proven) > 0:
		return health.Fail(healthcode.PortBlocked, cfg.Name, observed.BlockedPorts{Other: cfg.Other(), Ports: proven})
	case doubt.Number != 0:
		return health.Unsure(healthcode.PortBlocked, cfg.Name, doubt)
	}
	return health.Pass(healthcode.PortBlocked, cfg.Name)
}

// silentWebPort checks the Nodes. Unless all are ready, a pod may be dead and still get probes.
func (c *Checker) silentWebPort(ctx context.Context, port uint32) (_ observed.SilentWebPort, nodesAreReady bool) {
	unready, err := c.UnreadyNodes(ctx)
	switch {
	case err != nil:
		return observed.SilentWebPort{Number: port, NodesErr: err.Error()}, false
	case len(unready) > 0:
		return observed.SilentWebPort{Number: port, UnreadyNode: unready[0]}, false
	}
	return observed.SilentWebPort{Number: port}, true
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
