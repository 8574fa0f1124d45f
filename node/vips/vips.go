// Package vips connects a node's virtual addresses to its configuration, its agent and its ports.
package vips

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"time"

	"kineshim/failover"
	"kineshim/internal/config"
	"kineshim/internal/netio/hostcache"
	pb "kineshim/proto"
	"kineshim/vip"
)

// Set is a node's virtual addresses. It may be empty.
type Set struct {
	ClusterID string
	// LastBacklog is vip.Config.LastBacklog.
	LastBacklog func() time.Time
	Hosts       *hostcache.Cache
	Log         *slog.Logger

	runner *vip.Runner
	kernel vip.Kernel
	conns  vip.Connections
}

// Attach lets the agent decide where the addresses belong. Call it once, before Run.
func (s *Set) Attach(agent *failover.Agent, node config.Node) error {
	s.conns.Opened = func() {
		if !s.runner.Empty() {
			agent.ConnectionOpened()
		}
	}

	self := node.Self()
	cfg := vip.Config{
		Node: node.Name, Cluster: s.ClusterID, Role: agent.VIPPermit, PeerMACs: peerMACs(agent),
		InTouch: agent.PeerReachable, PeerHolds: peerReports(agent, (*pb.VipState).GetHeld),
		PeerAnswers: peerReports(agent, shouldAnswer),
		PeerDrains:  peerReports(agent, (*pb.VipState).GetDraining),
		LastBacklog: s.LastBacklog, DrainChanged: agent.Push.Send,
		PeerConnections: func() []vip.Connection { return connectionsOf(agent.PeerVIPConnections()) },
		MemberAddresses: func() []netip.Addr { return vip.MemberAddresses(s.Hosts.Known, self.Raft, self.Peer) },
		Connections:     &s.conns, Host: &s.kernel, Log: s.Log,
	}
	var err error
	if cfg.VIPs, err = Configured(node); err != nil {
		return err
	}
	s.runner, err = vip.New(cfg)
	return err
}

// Run adds and removes the addresses until ctx is canceled.
func (s *Set) Run(ctx context.Context) error {
	defer s.kernel.Close()
	return s.runner.Run(ctx)
}

// Apply switches to the addresses in the configuration, while Run runs.
func (s *Set) Apply(ctx context.Context, cfg config.Node) error {
	all, err := Configured(cfg)
	if err != nil {
		return err
	}
	return s.runner.Update(ctx, all)
}

// Wrap closes the listener's connections to a virtual address when the address moves.
func (s *Set) Wrap(ln net.Listener) net.Listener { return s.conns.Wrap(ln) }

// Configured returns the virtual addresses in the configuration.
func Configured(cfg config.Node) ([]vip.VIP, error) {
	var all []vip.VIP
	for _, v := range cfg.VIPs {
		p, err := v.Prefix()
		if err != nil {
			return nil, fmt.Errorf("vips: %w", err)
		}
		all = append(all, vip.VIP{Address: p, Interface: v.Interface, Hook: v.Hook,
			HookOnly: v.HookOnly, HookTimeout: v.HookTimeout})
	}
	return all, nil
}

// peerMACs returns a function for the MAC addresses that the other data node has reported for a
// virtual address.
func peerMACs(a *failover.Agent) func(netip.Addr) []string {
	return func(addr netip.Addr) []string {
		return pb.FindVIP(a.PeerVIPs(), addr.String()).HardwareAddresses()
	}
}

// peerReports returns a function that reads a flag of a virtual address from the other data node's
// last report.
func peerReports(a *failover.Agent, flag func(*pb.VipState) bool) func(netip.Addr) bool {
	return func(addr netip.Addr) bool {
		return slices.ContainsFunc(a.PeerVIPs(), func(v *pb.VipState) bool { return v.Address == addr.String() && flag(v) })
	}
}

// shouldAnswer reports whether a node should answer ARP probes for the address.
func shouldAnswer(v *pb.VipState) bool { return v.GetHeld() && !v.GetUnusable() && v.GetHook() == "" }

// Connections returns clients' connections to this node's virtual addresses, for the other data
// node.
func (s *Set) Connections() []*pb.VipConnection {
	var out []*pb.VipConnection
	for _, c := range s.conns.Open() {
		out = append(out, &pb.VipConnection{
			Address: c.At.Addr().AsSlice(), Port: uint32(c.At.Port()), Client: c.Client.Addr().AsSlice(),
			ClientPort: uint32(c.Client.Port()),
		})
	}
	return out
}

// connectionsOf converts the other data node's report, and skips invalid addresses.
func connectionsOf(reported []*pb.VipConnection) []vip.Connection {
	var out []vip.Connection
	for _, c := range reported {
		at, ok := netip.AddrFromSlice(c.GetAddress())
		client, also := netip.AddrFromSlice(c.GetClient())
		if ok && also && at.Is4() == client.Is4() {
			out = append(out, vip.Connection{At: netip.AddrPortFrom(at, uint16(c.GetPort())),
				Client: netip.AddrPortFrom(client, uint16(c.GetClientPort()))})
		}
	}
	return out
}

// States returns the state of this node's virtual addresses.
func (s *Set) States() []*pb.VipState {
	var out []*pb.VipState
	for _, a := range s.runner.Status() {
		out = append(out, &pb.VipState{
			Address: a.Address.Addr().String(), Interface: a.Interface, Mac: a.MAC, Held: a.Held, HookOnly: a.HookOnly,
			Problem: a.Problem, Unusable: a.Unusable, Draining: a.Draining, Macs: a.MACs, Unanswered: a.Unanswered,
			ForeignMac: a.ForeignMAC, Hook: a.Hook, HookFailing: a.HookFailing, HookMoved: a.HookMoved,
			Conflicts: a.Conflicts, Takeovers: a.Takeovers, HookFailures: a.HookFailures, UnpluggedLink: a.UnpluggedLink,
		})
	}
	return out
}

// Listen listens on a port of each virtual address. Connections are closed when the address
// moves.
func (s *Set) Listen(port int) ([]net.Listener, error) {
	var all []net.Listener
	for _, v := range s.runner.Status() {
		ln, err := vip.Listen(context.Background(), netip.AddrPortFrom(v.Address.Addr(), uint16(port)))
		if err != nil {
			for _, ln := range all {
				ln.Close()
			}
			return nil, err
		}
		all = append(all, s.Wrap(ln))
	}
	return all, nil
}
