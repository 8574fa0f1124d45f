package hostfirewall

import (
	"context"
	"net"
	"net/netip"
	"slices"

	"kineshim/internal/netio/subnets"
)

// location is where the cluster's traffic arrives at this machine.
type location struct {
	subnets []subnets.Subnet
	servers []netip.Addr
	// onLoopback means that all members are on this machine.
	onLoopback bool
}

func locate(ctx context.Context, n Needs) (location, error) {
	at := location{servers: subnets.Resolve(ctx, n.Servers...)}
	own := subnets.Resolve(ctx, n.Own...)
	for _, server := range at.servers {
		if source, ok := sourceTo(server); ok {
			own = append(own, source)
		}
	}

	all, err := subnets.Local()
	if err != nil {
		return at, err
	}
	at.subnets = subnets.Containing(all, own)
	at.onLoopback = len(own) > 0 && !slices.ContainsFunc(own, func(a netip.Addr) bool { return !a.IsLoopback() })
	return at, nil
}

// sourceTo returns this machine's address on the route to another one. It sends nothing.
func sourceTo(to netip.Addr) (source netip.Addr, routed bool) {
	const discardPort = 9
	c, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(to, discardPort)))
	if err != nil {
		return source, false
	}
	defer c.Close()
	return c.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap(), true
}

// neighbors returns the local networks, and the servers outside them. A public IPv4 subnet doesn't
// count, because a hosting provider shares it among its customers.
func (at location) neighbors() (all []netip.Prefix) {
	for _, s := range at.subnets {
		private := s.Prefix.Addr().IsPrivate() || s.Prefix.Addr().Is6()
		if private && !s.Prefix.IsSingleIP() {
			all = append(all, s.Prefix.Masked())
		}
	}

	for _, server := range at.servers {
		if !slices.ContainsFunc(all, func(p netip.Prefix) bool { return p.Contains(server) }) {
			all = append(all, netip.PrefixFrom(server, server.BitLen()))
		}
	}
	return distinct(all)
}

// overlaps reports whether a member may have an address in the range.
func (at location) overlaps(p netip.Prefix) bool {
	local := slices.ContainsFunc(at.subnets, func(s subnets.Subnet) bool { return s.Prefix.Overlaps(p) })
	return local || slices.ContainsFunc(at.servers, p.Contains)
}
