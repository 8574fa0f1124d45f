package vip

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
)

// MemberAddresses returns the IP addresses in a member's endpoints (host:port). known returns those
// of a name.
func MemberAddresses(known func(name string) []netip.Addr, endpoints ...string) (all []netip.Addr) {
	for _, endpoint := range endpoints {
		host, _, _ := net.SplitHostPort(endpoint) // it has been validated
		if addr, err := netip.ParseAddr(host); err == nil {
			all = append(all, addr)
		} else if host != "" {
			all = append(all, known(host)...)
		}
	}
	return all
}

// findPlace chooses the interface for an address: the configured one, or else one with the smallest
// subnet that contains it. member has this member's own addresses, as far as they are known.
func findPlace(h Host, v VIP, all []Interface, member []netip.Addr) (Place, error) {
	addr := v.Address.Addr()
	if v.Interface != "" {
		at := slices.IndexFunc(all, func(i Interface) bool { return i.Name == v.Interface })
		if at < 0 {
			return Place{}, fmt.Errorf("%w: %s has no interface %s; there are %s", ErrNoInterface, addr, v.Interface,
				describe(all))
		}
		return place(v, all[at]), notOurs(v, all)
	}

	found, subnet := inSmallestSubnet(all, addr)
	switch len(found) {
	case 0:
		return Place{}, fmt.Errorf("%w: %s is in no subnet of this machine: %s; set its interface", ErrNoInterface,
			addr, describe(all))
	case 1:
		return place(v, found[0]), notOurs(v, all)
	}

	return place(v, breakTie(h, found, subnet, member)), notOurs(v, all)
}

// unplugged returns the interface whose lost carrier explains why an address is in no subnet; "" if
// there is none. systemd-networkd and NetworkManager remove the addresses of such an interface. last
// is where the address was placed before. If that is unknown, as after a boot, only a machine's sole
// port counts, because any other may be unused.
func unplugged(all []Interface, last string) string {
	suspects := slices.DeleteFunc(slices.Clone(all), func(i Interface) bool {
		if last != "" {
			return i.Name != last
		}
		isIdleBridge := !i.Up && len(i.Addresses) > 0 // such as docker0, which keeps its address
		return i.Loopback || i.NoARP || i.BridgePort || isIdleBridge
	})

	if len(suspects) != 1 || suspects[0].Up {
		return ""
	}
	return suspects[0].Name
}

// inSmallestSubnet returns this machine's smallest subnet with the address, and its interfaces.
func inSmallestSubnet(all []Interface, addr netip.Addr) (found []Interface, subnet netip.Prefix) {
	longest := 0
	for _, i := range all {
		bits := subnetOf(i, addr)
		if i.Loopback || bits < longest {
			continue
		}

		if bits > longest {
			found, longest = nil, bits
		}
		found = append(found, i)
	}
	return found, netip.PrefixFrom(addr, longest).Masked()
}

// breakTie chooses among interfaces in one subnet, such as Ethernet and Wi-Fi.
func breakTie(h Host, found []Interface, subnet netip.Prefix, member []netip.Addr) Interface {
	prefer := func(wanted func(Interface) bool) {
		if slices.ContainsFunc(found, wanted) {
			found = slices.DeleteFunc(found, func(i Interface) bool { return !wanted(i) })
		}
	}

	// The route to an address of this machine, such as the virtual one, names no real interface.
	neighbor := subnet.Addr().Next()
	for slices.ContainsFunc(found, func(i Interface) bool { return i.has(neighbor) }) {
		neighbor = neighbor.Next()
	}
	routed := h.Route(neighbor)

	prefer(func(i Interface) bool { return slices.ContainsFunc(member, i.has) })
	prefer(func(i Interface) bool { return i.Index == routed })
	prefer(func(i Interface) bool { return i.Up })
	return found[0]
}

func (i Interface) has(addr netip.Addr) bool {
	return slices.ContainsFunc(i.Addresses, func(a HostAddress) bool { return a.Addr() == addr })
}

// place adds the address to the interface as a host address (/32 or /128), whatever its configured
// prefix length is. The machine's own address already brings the route. Beside that one, Linux
// refuses an address of the same subnet with another scope (EINVAL, inet_insert_ifa in
// net/ipv4/devinet.c).
func place(v VIP, i Interface) Place {
	return Place{Address: netip.PrefixFrom(v.Address.Addr(), v.Address.Addr().BitLen()), Interface: i.Name,
		Index: i.Index, MAC: i.MAC, NoARP: i.NoARP}
}

// notOurs returns an error if the address is on the machine for longer than a lease.
func notOurs(v VIP, all []Interface) error {
	for _, i := range all {
		for _, a := range i.Addresses {
			if a.Addr() == v.Address.Addr() && !a.Leased {
				return fmt.Errorf("%w: %s on %s, and not by kineshim: remove it there, or from kineshim's configuration",
					ErrNotOurs, a.Prefix, i.Name)
			}
		}
	}
	return nil
}

// subnetOf returns the length of the interface's longest subnet that contains the address; -1: none
// does. Host addresses, such as the virtual address itself, don't count.
func subnetOf(i Interface, addr netip.Addr) int {
	longest := -1
	for _, a := range i.Addresses {
		if a.Addr() != addr && !a.IsSingleIP() && a.Masked().Contains(addr) {
			longest = max(longest, a.Bits())
		}
	}
	return longest
}

// describe lists interfaces with their addresses, for an operator.
func describe(all []Interface) string {
	var out []string
	for _, i := range all {
		if i.Loopback {
			continue
		}
		var as []string
		for _, a := range i.Addresses {
			as = append(as, a.String())
		}
		if as == nil {
			as = []string{"no address"}
		}
		out = append(out, i.Name+" ("+strings.Join(as, ", ")+")")
	}
	if out == nil {
		return "none but loopback"
	}
	return strings.Join(out, ", ")
}
