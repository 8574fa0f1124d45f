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
	"kineshim/internal/health/healthcode"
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
		return health.Unsure(healthcode.PortBlocked, cfg.Name, nil).Say(
			"%s", "The servers can't probe each other: "+status.Convert(err).Message()), retryEvery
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

	result := health.Fail(healthcode.PortBlocked, cfg.Name, nil).Say("A firewall on %s blocks a port that clients need.", cfg.Name)
	doubt := ""
	for _, port := range blocked {
		purpose, ours := keys[port]
		if !ours {
			if why := c.nodeDoubt(ctx); why != "" {
				doubt = fmt.Sprintf("TCP port %d doesn't answer on %s, but %s.", port, cfg.Name, why)
				continue
			}
			c.blockedFor[port] = before[port] + 1
			if c.blockedFor[port] < webChecks {
				doubt = fmt.Sprintf("TCP port %d doesn't answer on %s, and is being checked again.", port, cfg.Name)
				continue
			}
			purpose = "websites"
		}

		other := cfg.Other()
		result = result.
			Because(fmt.Sprintf("TCP port %d (%s) is blocked on %s, but not on %s", port, purpose, cfg.Name, other)).
			Do(fmt.Sprintf("in the firewall of %s, open TCP port %d for its clients and for %s", cfg.Name, port, other))
	}

	if len(result.Details) == 0 && doubt != "" {
		return health.Unsure(healthcode.PortBlocked, cfg.Name, nil).Say("%s", doubt)
	}
	return result.PassIfEmpty()
}

// nodeDoubt returns why a pod may be dead and still get probes; "" if all Nodes are ready.
func (c *Checker) nodeDoubt(ctx context.Context) string {
	unready, err := c.UnreadyNodes(ctx)
	if err != nil {
		return "the Nodes can't be checked: " + err.Error()
	}
	if len(unready) > 0 {
		return fmt.Sprintf("the cause may be the Node %s, which isn't ready", unready[0])
	}
	return ""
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
