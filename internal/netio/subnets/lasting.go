package subnets

import (
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"syscall"
)

// Address is an address of this machine that other machines can use.
type Address struct {
	Subnet
	// Dynamic means that it has a lifetime: it is from DHCP, or from a router's advertisement.
	Dynamic bool
	// Secondary means that the interface already had an IPv4 address in that subnet.
	Secondary bool
}

// IP returns the address without its prefix length.
func (a Address) IP() netip.Addr { return a.Prefix.Addr() }

// Addresses are in the kernel's order, which for IPv6 is the newest first.
type Addresses []Address

// Usable returns this machine's addresses, except for those that are local to a link or about to
// expire. It uses no netlink library, because the witness links none.
func Usable() (all Addresses, err error) {
	dump, err := syscall.NetlinkRIB(syscall.RTM_GETADDR, syscall.AF_UNSPEC)
	if err != nil {
		return nil, fmt.Errorf("list this machine's addresses: %w", err)
	}
	messages, err := syscall.ParseNetlinkMessage(dump)
	if err != nil {
		return nil, fmt.Errorf("list this machine's addresses: %w", err)
	}
	links, err := net.Interfaces()
	if err != nil {
		return nil, fmt.Errorf("list this machine's interfaces: %w", err)
	}

	for _, m := range messages {
		if a, ok := usableAddress(m, links); ok {
			all = append(all, a)
		}
	}
	return all, nil
}

func usableAddress(m syscall.NetlinkMessage, links []net.Interface) (Address, bool) {
	const unfit = syscall.IFA_F_TEMPORARY | syscall.IFA_F_DEPRECATED | syscall.IFA_F_DADFAILED

	if m.Header.Type != syscall.RTM_NEWADDR {
		return Address{}, false
	}
	var header syscall.IfAddrmsg
	if _, err := binary.Decode(m.Data, binary.NativeEndian, &header); err != nil {
		return Address{}, false
	}
	attributes, err := syscall.ParseNetlinkRouteAttr(&m)
	if err != nil {
		return Address{}, false
	}

	ips := map[uint16]netip.Addr{}
	for _, attribute := range attributes {
		ips[attribute.Attr.Type], _ = netip.AddrFromSlice(attribute.Value)
	}
	prefix := netip.PrefixFrom(ips[syscall.IFA_ADDRESS], int(header.Prefixlen))
	if own := ips[syscall.IFA_LOCAL]; own.IsValid() && own != prefix.Addr() { // the prefix is a point-to-point peer's
		prefix = netip.PrefixFrom(own, own.BitLen())
	}

	i := slices.IndexFunc(links, func(l net.Interface) bool { return l.Index == int(header.Index) })
	isUnfit := prefix.Addr().Is6() && header.Flags&unfit != 0
	if i < 0 || isUnfit || !prefix.Addr().IsGlobalUnicast() {
		return Address{}, false
	}
	return Address{
		Subnet:    Subnet{prefix, links[i].Name},
		Dynamic:   header.Flags&syscall.IFA_F_PERMANENT == 0,
		Secondary: prefix.Addr().Is4() && header.Flags&syscall.IFA_F_SECONDARY != 0,
	}, true
}

// Find returns the entry of ip.
func (all Addresses) Find(ip netip.Addr) (Address, bool) {
	i := slices.IndexFunc(all, func(a Address) bool { return a.IP() == ip })
	if i < 0 {
		return Address{}, false
	}
	return all[i], true
}

// Without returns a copy that lacks the given addresses.
func (all Addresses) Without(ips ...netip.Addr) Addresses {
	return slices.DeleteFunc(slices.Clone(all), func(a Address) bool { return slices.Contains(ips, a.IP()) })
}

// Lasting returns the address to store in place of ip, which is ip itself unless its interface has
// one that is less likely to change. For IPv4, that must be in the same subnet, since another
// subnet is another network. For IPv6, it is normal that one network has several prefixes.
func (all Addresses) Lasting(ip netip.Addr) netip.Addr {
	return all.mostLasting(ip, func(a Address) bool { return a.IP().Is6() && ip.Is6() })
}

// LastingForPeer is Lasting for an ip that a peer is known to reach. That peer may be at another
// site, so the result is only in another subnet if both addresses are global.
func (all Addresses) LastingForPeer(ip netip.Addr) netip.Addr {
	return all.mostLasting(ip, func(a Address) bool {
		return isGlobalIPv6(a.IP()) && isGlobalIPv6(ip) && !a.Prefix.IsSingleIP()
	})
}

// mostLasting considers the addresses whose subnet has ip, and then those for which alsoFits is
// true.
func (all Addresses) mostLasting(ip netip.Addr, alsoFits func(Address) bool) netip.Addr {
	best, ok := all.Find(ip)
	if !ok {
		return ip
	}

	// A secondary address may be keepalived's, which has no lifetime, but moves to other machines.
	inSubnet := func(a Address) bool { return a.Prefix.Contains(ip) && !a.Secondary }
	for _, fits := range []func(Address) bool{inSubnet, alsoFits} {
		for _, a := range all {
			if a.Interface == best.Interface && fits(a) && a.volatility() < best.volatility() {
				best = a
			}
		}
	}
	return best.IP()
}

// volatility ranks addresses by how easily they change.
func (a Address) volatility() int {
	switch {
	case !a.Dynamic:
		return 0
	case !isGlobalIPv6(a.IP()): // the site's own router decides
		return 1
	}
	return 2 // the provider decides, perhaps at each reconnect
}

func isGlobalIPv6(ip netip.Addr) bool { return ip.Is6() && !ip.IsPrivate() }

// Risk says why the address may not last; "" if there is nothing to warn of. An IPv4 lease is no
// reason: it is what most machines have, and a reservation in the router can't be seen from here.
func (a Address) Risk() string {
	switch {
	case !a.Dynamic || a.IP().Is4():
		return ""
	case isGlobalIPv6(a.IP()):
		return "is dynamic, and its prefix may change whenever the router reconnects to the provider"
	}
	return "is dynamic, and its prefix may change if the router that advertises it is reset or replaced"
}
