package vip

import (
	"context"
	"errors"
	"net"
	"net/netip"
)

// Host is the machine's network. Its methods are safe for concurrent use, and none blocks for
// longer than a system call.
type Host interface {
	// Able returns nil if this process has the necessary capabilities, or else ErrNotPermitted with
	// what to do.
	Able() error
	// Interfaces returns all interfaces and their addresses.
	Interfaces() ([]Interface, error)
	// Route returns the index of the interface through which the kernel sends to an address; 0 if
	// there is none, or it can't be found out.
	Route(to netip.Addr) int
	// Gateways returns the routers to the internet that are neighbors of the address, at most two;
	// nil if there is none, or it can't be found out. This machine must have the address.
	Gateways(Place) []netip.Addr
	// Put adds or renews the address. The kernel removes it leaseFor later. While the interface
	// has just lost its own IPv4 address, a renewal removes the virtual one (see ownAddressWait).
	Put(Place) error
	// Remove removes the address. It is no error if it isn't there.
	Remove(Place) error
	// Sever resets all TCP connections to the address, including those of other programs.
	// ErrCannotSever: this kernel can't do that.
	Sever(netip.Addr) error
	// Tickle lets clients notice that their connections to the address, which this machine has
	// taken over, are dead.
	Tickle(netip.Addr, []Connection) error
	// Open listens on the interface for hosts that claim the address. It calls heard for each claim
	// except this machine's own, from a goroutine that Close stops.
	Open(p Place, heard func(Claim)) (Segment, error)
	// Links calls changed for every change of an interface or of its own addresses, and first for
	// every interface, since changes may have been missed. It returns nil when ctx is done.
	Links(ctx context.Context, changed func(Link)) error
}

// Segment sends to the neighbors of one address on one interface.
type Segment interface {
	// Probe asks who has the address without claiming it (RFC 5227, 2.1.1; RFC 4862, 5.4.2).
	Probe() error
	// Announce claims the address: by gratuitous ARP, as a request and as a reply, or by an
	// unsolicited neighbor advertisement with the override flag.
	Announce() error
	// Solicit asks for a neighbor's hardware address, by an ordinary ARP request or neighbor
	// solicitation. The address is its sender, so the neighbor stores where that is.
	Solicit(neighbor netip.Addr) error
	// Broken: nothing is received anymore, as after the interface was down.
	Broken() bool
	Close() error
}

// Place is an address and its interface.
type Place struct {
	Address   netip.Prefix
	Interface string
	Index     int
	MAC       net.HardwareAddr
	NoARP     bool
	// Asker, if valid, is the sender of probes. That makes them ordinary requests, which a host
	// that is configuring the address doesn't mistake for a conflict.
	Asker netip.Addr
}

// Interface is a network interface.
type Interface struct {
	Name  string
	Index int
	MAC   net.HardwareAddr
	// Up: administratively up, with a carrier.
	Up       bool
	Loopback bool
	// BridgePort: it is a port of a bridge, which answers ARP in its place.
	BridgePort bool
	// NoARP: it doesn't use ARP or neighbor discovery.
	NoARP     bool
	Addresses []HostAddress
}

// HostAddress is an address that is on an interface.
type HostAddress struct {
	netip.Prefix
	// Leased: the kernel removes it within about leaseFor, so a kineshim has added it.
	Leased bool
}

// Claim is a neighbor's message that it has an address.
type Claim struct {
	Address netip.Addr
	MAC     string
	// Request is true if the message is an ARP request, and so answers no probe.
	Request bool
}

// Link is an interface's new state.
type Link struct {
	Index int
	Up    bool
	// MAC is its hardware address; "": unknown.
	MAC string
	// Readdressed: the host's own addresses on it have changed; Up and MAC are not set then.
	Readdressed bool
}

var (
	// ErrNotPermitted: the process lacks a capability.
	ErrNotPermitted = errors.New("not permitted to move addresses")
	// ErrCannotSever: the kernel can't reset the connections of other programs.
	ErrCannotSever = errors.New("the kernel has no CONFIG_INET_DIAG_DESTROY")
	// ErrNoInterface: there is no interface for the address.
	ErrNoInterface = errors.New("no interface for the address")
	// ErrNotOurs: the address is configured on this machine permanently, and not by kineshim.
	ErrNotOurs = errors.New("the address is already configured on this machine")
)
