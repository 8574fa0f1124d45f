package vip

import (
	"errors"
	"net/netip"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Programs such as k3s take the first address of an interface for the host's own, and so does Linux
// for a route that suggests no other source. IPv4 addresses are listed by scope, host scope first,
// and then by age. So a virtual address must be younger than the host's own, and is added again
// whenever DHCP has replaced that.
//
// No entry may repeat the host's own address: systemd-resolved, Avahi and dhcpcd identify an entry
// by its address alone, and would lose the real one with ours.

// ownAddressWait is how long a virtual address stays off an interface that has lost its own address.
// Avahi publishes even a deprecated address if it is the only one. If the host's own returns while
// Avahi is probing for that record, it may take its own probe for a conflict, and rename the host.
// The limit covers a DHCP client that probes its address first, which takes up to 9 s (RFC 5227).
const ownAddressWait = 10 * time.Second

// addressOnLink identifies a virtual address on one interface.
type addressOnLink struct {
	address netip.Prefix
	index   int
}

// isOurs reports whether the entry looks like one that kineshim has added, for any virtual address.
func isOurs(a *netlink.Addr) bool {
	ones, bits := a.Mask.Size()
	return ones == bits && a.Flags&unix.IFA_F_NOPREFIXROUTE != 0 && leased(a)
}

// leased reports whether the kernel removes the address within about leaseFor.
func leased(a *netlink.Addr) bool {
	return a.ValidLft > 0 && time.Duration(a.ValidLft)*time.Second <= leaseFor+time.Second
}

// mustPrecede reports whether the entry is one of the host's own that belongs before a virtual
// address. A link-local address is only a fallback, and secondary addresses are always listed last.
func mustPrecede(a *netlink.Addr) bool {
	global := a.Scope == unix.RT_SCOPE_UNIVERSE && !a.IP.IsLinkLocalUnicast()
	secondary := a.Flags&unix.IFA_F_SECONDARY != 0

	return global && !secondary && !isOurs(a)
}

// arrange examines an interface's IPv4 addresses, in the kernel's order. It returns the scope that
// the virtual address needs, and whether it is there with another scope or in the wrong position.
func arrange(there []netlink.Addr, vip netip.Addr) (scope int, misplaced bool) {
	const none = -1
	lastOwn, vipAt := none, none
	for i := range there {
		if there[i].IP.Equal(vip.AsSlice()) {
			vipAt = i
		} else if mustPrecede(&there[i]) {
			lastOwn = i
		}
	}

	scope = unix.RT_SCOPE_UNIVERSE
	if lastOwn == none {
		scope = unix.RT_SCOPE_HOST // it is first then, but this scope keeps it from being a source
	}
	if vipAt == none {
		return scope, false
	}

	return scope, vipAt < lastOwn || there[vipAt].Scope != scope
}

// putIPv4 adds or renews the address. A renewal changes neither its scope nor its position, so a
// misplaced address is removed first. Its connections survive that.
func (k *Kernel) putIPv4(h *netlink.Handle, p Place) error {
	there, err := listConsistently(func() ([]netlink.Addr, error) { return h.AddrList(linkOf(p), netlink.FAMILY_V4) })
	if err != nil {
		return err
	}

	scope, misplaced := arrange(there, p.Address.Addr())
	hasOwn := scope == unix.RT_SCOPE_UNIVERSE
	if hasOwn {
		k.noteOwnAddress(p)
	} else if k.justLostOwnAddress(p) {
		return ignoreMissing(h.AddrDel(linkOf(p), request(p)))
	}

	if misplaced {
		if err := ignoreMissing(h.AddrDel(linkOf(p), request(p))); err != nil {
			return err
		}
	}

	entry := request(p)
	entry.Scope = scope
	return h.AddrReplace(linkOf(p), entry)
}

func (k *Kernel) noteOwnAddress(p Place) {
	k.mu.Lock()
	defer k.mu.Unlock()

	if k.ownSeenAt == nil {
		k.ownSeenAt = map[addressOnLink]time.Time{}
	}
	k.ownSeenAt[addressOnLink{p.Address, p.Index}] = time.Now()
}

func (k *Kernel) justLostOwnAddress(p Place) bool {
	k.mu.Lock()
	defer k.mu.Unlock()

	seenAt, seen := k.ownSeenAt[addressOnLink{p.Address, p.Index}]
	return seen && time.Since(seenAt) < ownAddressWait
}

func (k *Kernel) forgetOwnAddress(p Place) {
	k.mu.Lock()
	defer k.mu.Unlock()

	delete(k.ownSeenAt, addressOnLink{p.Address, p.Index})
}

func ignoreMissing(err error) error {
	if errors.Is(err, unix.EADDRNOTAVAIL) || errors.Is(err, unix.ENODEV) {
		return nil
	}
	return err
}
