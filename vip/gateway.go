package vip

import (
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
)

// Some routers ignore announcements, and keep sending to the old holder for minutes. But a host
// stores the sender of a request for its own address (RFC 826; RFC 4861, 7.2.3). So the holder also
// solicits its gateway, with the virtual address as the sender.

// solicitAt are the announcements of announceAt that are followed by a solicitation, as each
// periodic one is. None is in the first second, in which announcements and probes already take
// about 12 of the 15 ARP frames that some switches allow. The last one comes when the old holder's
// kernel has removed the address.
var solicitAt = []time.Duration{1500 * time.Millisecond, 4 * time.Second}

// solicitationDue reports whether a solicitation belongs to the announcement that is sent now.
func (k *keeper) solicitationDue(now time.Time) bool {
	if periodic := k.announced >= len(announceAt); periodic {
		return true
	}

	return slices.ContainsFunc(solicitAt, func(after time.Duration) bool {
		at := k.since.Add(after)
		return k.announcedAt.Before(at) && !now.Before(at)
	})
}

// These documentation addresses stand for the internet in route lookups. Nothing is sent to them.
var remote4, remote6 = netip.MustParseAddr("203.0.113.1"), netip.MustParseAddr("2001:db8:ffff::1")

// Gateways looks up two routes: that of replies from the address, and the interface's own, in case
// the replies take a VPN or a second uplink. Unlike a list of routes, a lookup follows policy rules,
// and is quick for a table of any size.
func (k *Kernel) Gateways(p Place) (gateways []netip.Addr) {
	h, err := k.netlink()
	if err != nil {
		return nil
	}
	all, err := k.Interfaces()
	if err != nil {
		return nil
	}

	addr, remote := p.Address.Addr(), remote4
	if addr.Is6() {
		remote = remote6
	}

	for _, options := range []netlink.RouteGetOptions{{SrcAddr: addr.AsSlice()}, {OifIndex: p.Index}} {
		routes, err := h.RouteGetWithOptions(remote.AsSlice(), &options)
		if err != nil || len(routes) == 0 {
			continue
		}

		gateway, ok := netip.AddrFromSlice(routes[0].Gw)
		if ok && isNeighbor(all, p, gateway, routes[0].LinkIndex) {
			gateways = append(gateways, gateway)
		}
	}
	return slices.Compact(gateways)
}

// isNeighbor reports whether a gateway is another host in the virtual address's subnet. The route to
// it may use another interface in that subnet, such as Wi-Fi beside the cable.
func isNeighbor(all []Interface, p Place, gateway netip.Addr, routedTo int) bool {
	if gateway.Is6() && gateway.IsLinkLocalUnicast() { // as IPv6 routers usually are
		return routedTo == p.Index
	}

	isOwn := slices.ContainsFunc(all, func(i Interface) bool { return i.has(gateway) })
	at := slices.IndexFunc(all, func(i Interface) bool { return i.Index == p.Index })
	if isOwn || at < 0 {
		return false
	}

	return slices.ContainsFunc(all[at].Addresses, func(a HostAddress) bool {
		return a.Contains(p.Address.Addr()) && a.Contains(gateway)
	})
}
