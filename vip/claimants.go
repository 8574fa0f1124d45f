package vip

import (
	"context"
	"errors"
	"net/netip"
	"slices"
)

// ErrNotNeighbor means that an address isn't in a subnet in which this machine can ask who has it.
var ErrNotNeighbor = errors.New("the address isn't on a local Ethernet segment")

// Claimants are the other hosts' interfaces that answer for a member's address.
type Claimants struct {
	// Own is true if this machine has the address, so that any claim is a conflict.
	Own bool
	// MACs are sorted.
	MACs []string
	// Accepts has those of several MACs through which the member's port accepts a connection. It is
	// empty for IPv6, where only one interface of a host answers.
	Accepts []string
}

// Claimants asks the neighbors who has the address of a member's port, for shimctl doctor. It takes
// twice inspectFor at most, and claims nothing.
func (k *Kernel) Claimants(ctx context.Context, port netip.AddrPort) (Claimants, error) {
	all, err := k.Interfaces()
	if err != nil {
		return Claimants{}, err
	}
	p, ok := placeToAsk(all, port.Addr(), k.Route(port.Addr()))
	if !ok {
		return Claimants{}, ErrNotNeighbor
	}

	macs, err := claims(ctx, k, p)
	if err != nil {
		return Claimants{}, err
	}

	// Linux answers for all its IPv4 addresses on each interface. So our own second interface may
	// have answered, and two answers may come from one member.
	macs = slices.DeleteFunc(macs, func(mac string) bool {
		return slices.ContainsFunc(all, func(i Interface) bool { return i.MAC.String() == mac })
	})
	c := Claimants{Own: !p.Asker.IsValid(), MACs: macs}
	if !c.Own && len(macs) > 1 && port.Addr().Is4() {
		c.Accepts, err = connectThrough(ctx, p, port.Port(), macs)
	}
	return c, err
}

// placeToAsk returns the interface that has the address, or else the one to which it is routed, if
// that is in its subnet.
func placeToAsk(all []Interface, addr netip.Addr, routedTo int) (_ Place, ok bool) {
	at := slices.IndexFunc(all, func(i Interface) bool { return i.has(addr) })
	own := at >= 0
	if !own {
		at = slices.IndexFunc(all, func(i Interface) bool { return i.Index == routedTo })
	}
	if at < 0 {
		return Place{}, false
	}

	i := all[at]
	if !i.Up || i.Loopback || i.NoARP || len(i.MAC) != len(zeroMAC) {
		return Place{}, false
	}

	p := place(VIP{Address: netip.PrefixFrom(addr, addr.BitLen())}, i)
	if own {
		return p, true
	}
	for _, a := range i.Addresses {
		if a.Masked().Contains(addr) {
			p.Asker = a.Addr()
			return p, true
		}
	}
	return Place{}, false
}
