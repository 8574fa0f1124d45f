package vip

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Kernel is this machine's network, in the process's namespace. The zero Kernel is ready for use,
// and must be closed.
type Kernel struct {
	mu     sync.Mutex // guards handle and ownSeenAt
	handle *netlink.Handle
	// ownSeenAt is when Put last found one of the host's own addresses beside a virtual IPv4 address.
	// Remove deletes the entry, so that taking an address never waits.
	ownSeenAt map[addressOnLink]time.Time
}

var _ Host = (*Kernel)(nil)

// netlinkTimeout is the timeout of a request that the kernel doesn't answer because something else
// holds its lock.
const netlinkTimeout = time.Second

// netlink returns the netlink handle, and opens it the first time.
func (k *Kernel) netlink() (*netlink.Handle, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.handle != nil {
		return k.handle, nil
	}
	h, err := netlink.NewHandle(unix.NETLINK_ROUTE)
	if err == nil {
		err = h.SetSocketTimeout(netlinkTimeout)
	}
	if err != nil {
		return nil, explain("open netlink", err)
	}
	k.handle = h
	return h, nil
}

// Close releases the netlink handle.
func (k *Kernel) Close() {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.handle != nil {
		k.handle.Close()
		k.handle = nil
	}
}

// Able checks the capabilities of the process.
func (k *Kernel) Able() error {
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var data [2]unix.CapUserData
	if err := unix.Capget(&header, &data[0]); err != nil {
		return fmt.Errorf("read the capabilities: %w", err)
	}
	missing := ""
	for _, c := range []struct {
		bit  uint
		name string
	}{{unix.CAP_NET_ADMIN, "CAP_NET_ADMIN"}, {unix.CAP_NET_RAW, "CAP_NET_RAW"}} {
		if data[c.bit/32].Effective&(1<<(c.bit%32)) == 0 {
			missing += " " + c.name
		}
	}
	if missing != "" {
		return fmt.Errorf("%w: this process lacks%s: run kineshim as root, or give its unit "+
			"AmbientCapabilities=CAP_NET_ADMIN CAP_NET_RAW", ErrNotPermitted, missing)
	}
	return nil
}

// Interfaces asks the kernel.
func (k *Kernel) Interfaces() ([]Interface, error) {
	h, err := k.netlink()
	if err != nil {
		return nil, err
	}
	links, err := listConsistently(h.LinkList)
	if err != nil {
		return nil, fmt.Errorf("list the interfaces: %w", err)
	}
	addrs, err := listConsistently(func() ([]netlink.Addr, error) { return h.AddrList(nil, netlink.FAMILY_ALL) })
	if err != nil {
		return nil, fmt.Errorf("list the addresses: %w", err)
	}

	isBridge := map[int]bool{}
	for _, l := range links {
		isBridge[l.Attrs().Index] = l.Type() == "bridge"
	}

	var all []Interface
	for _, l := range links {
		at := l.Attrs()
		i := Interface{Name: at.Name, Index: at.Index, MAC: at.HardwareAddr, Up: linkUp(at),
			Loopback: at.Flags&net.FlagLoopback != 0, BridgePort: isBridge[at.MasterIndex],
			NoARP: at.RawFlags&unix.IFF_NOARP != 0}
		for _, a := range addrs {
			if p, ok := prefixOf(a); ok && a.LinkIndex == at.Index {
				i.Addresses = append(i.Addresses, HostAddress{p, leased(&a)})
			}
		}
		all = append(all, i)
	}
	return all, nil
}

// Route asks the kernel.
func (k *Kernel) Route(to netip.Addr) int {
	h, err := k.netlink()
	if err != nil {
		return 0
	}

	routes, err := h.RouteGet(to.AsSlice())
	if err != nil || len(routes) == 0 {
		return 0
	}
	return routes[0].LinkIndex
}

// listAgain is how often a list is read again if it changes while it is read, as it does when
// containers are started.
const listAgain = 5

// listConsistently reads a list until it has not changed in the meantime.
func listConsistently[T any](list func() ([]T, error)) (all []T, err error) {
	for range listAgain {
		if all, err = list(); !errors.Is(err, netlink.ErrDumpInterrupted) {
			break
		}
	}
	return all, err
}

func linkUp(at *netlink.LinkAttrs) bool {
	return at.Flags&net.FlagUp != 0 && at.RawFlags&unix.IFF_RUNNING != 0
}

func prefixOf(a netlink.Addr) (netip.Prefix, bool) {
	if a.IPNet == nil {
		return netip.Prefix{}, false
	}
	ip, ok := netip.AddrFromSlice(a.IP)
	ones, _ := a.Mask.Size()
	return netip.PrefixFrom(ip.Unmap(), ones), ok
}

// Put adds an address that no connection to another host uses as its source: for IPv4 because of its
// position, see address_order.go; for IPv6 because it is deprecated from the beginning (RFC 6724,
// rule 3). Neither adds a route.
func (k *Kernel) Put(p Place) error {
	h, err := k.netlink()
	if err != nil {
		return err
	}
	if p.Address.Addr().Is4() {
		err = k.putIPv4(h, p)
	} else {
		err = h.AddrReplace(linkOf(p), request(p))
	}
	if err != nil {
		return explain("add "+p.Address.String()+" to "+p.Interface, err)
	}
	return nil
}

// Remove deletes the address.
func (k *Kernel) Remove(p Place) error {
	k.forgetOwnAddress(p)

	h, err := k.netlink()
	if err != nil {
		return err
	}

	if err := ignoreMissing(h.AddrDel(linkOf(p), request(p))); err != nil {
		return explain("remove "+p.Address.String()+" from "+p.Interface, err)
	}
	return nil
}

func linkOf(p Place) netlink.Link {
	return &netlink.Device{Index: p.Index, Name: p.Interface}
}

func request(p Place) *netlink.Addr {
	a := &netlink.Addr{
		IPNet:    &net.IPNet{IP: p.Address.Addr().AsSlice(), Mask: net.CIDRMask(p.Address.Bits(), p.Address.Addr().BitLen())},
		Flags:    unix.IFA_F_NOPREFIXROUTE,
		ValidLft: int(leaseFor / time.Second),
	}
	if !p.Address.Addr().Is4() {
		a.Flags |= unix.IFA_F_NODAD // Probe has already asked, and tentative addresses don't answer
	}
	return a
}

func explain(what string, err error) error {
	switch {
	case errors.Is(err, unix.EPERM):
		return fmt.Errorf("%s: %w: %w", what, ErrNotPermitted, err)
	case errors.Is(err, unix.EACCES):
		return fmt.Errorf("%s: %w: is IPv6 disabled there (net.ipv6.conf.*.disable_ipv6)?", what, err)
	}
	return fmt.Errorf("%s: %w", what, err)
}

// Links reports the present state of all interfaces, and then changes of them and of the host's own
// addresses.
func (k *Kernel) Links(ctx context.Context, changed func(Link)) error {
	done := make(chan struct{})
	var closing sync.Once
	stop := func() { closing.Do(func() { close(done) }) }
	defer stop()
	updates, addresses := make(chan netlink.LinkUpdate), make(chan netlink.AddrUpdate)
	if err := netlink.LinkSubscribeWithOptions(updates, done,
		netlink.LinkSubscribeOptions{ListExisting: true}); err != nil {
		return fmt.Errorf("watch the interfaces: %w", err)
	}
	if err := netlink.AddrSubscribe(addresses, done); err != nil {
		stop()
		drain(updates)
		return fmt.Errorf("watch the addresses: %w", err)
	}
	defer drain(addresses)
	defer drain(updates)
	defer stop()
	for {
		select {
		case u, more := <-addresses:
			a := netlink.Addr{IPNet: &u.LinkAddress, Flags: u.Flags, ValidLft: u.ValidLft}
			switch {
			case more && !isOurs(&a):
				changed(Link{Index: u.LinkIndex, Readdressed: true})
			case !more && ctx.Err() == nil:
				return errors.New("watch the addresses: the kernel closed the subscription")
			}
		case u, more := <-updates:
			switch {
			case more:
				changed(Link{Index: u.Attrs().Index, Up: linkUp(u.Attrs()) && u.Header.Type != unix.RTM_DELLINK,
					MAC: u.Attrs().HardwareAddr.String()})
			case ctx.Err() != nil:
				return nil
			default:
				return errors.New("watch the interfaces: the kernel closed the subscription")
			}
		case <-ctx.Done():
			return nil
		}
	}
}

// drain returns when the library's sending goroutine has exited.
func drain[T any](updates <-chan T) {
	for range updates {
	}
}
