package vip

import (
	"fmt"
	"net"
	"net/netip"

	"kineshim/internal/netio/tickle"
)

// A machine that dies resets no connections. Its clients notice only when their TCP retransmits,
// which takes seconds after a few failures; if they only wait, they never do. So the nodes report
// to each other which clients are connected to a virtual address. The new holder tickles each of
// those clients.

// Connection is a client's connection to a port of a virtual address.
type Connection struct{ At, Client netip.AddrPort }

// maxReportedConnections limits how many connections, to all addresses together, are sent to the other
// node ten times a second.
const maxReportedConnections = 512

// Open returns the connections to all addresses, but at most maxReportedConnections.
func (c *Connections) Open() []Connection {
	c.mu.Lock()
	defer c.mu.Unlock()
	var all []Connection
	for at, open := range c.open {
		for k := range open {
			client, ok := k.RemoteAddr().(*net.TCPAddr)
			local, also := k.LocalAddr().(*net.TCPAddr)
			if !ok || !also {
				continue
			}
			if len(all) == maxReportedConnections {
				return all
			}
			from := client.AddrPort()
			all = append(all, Connection{netip.AddrPortFrom(at, uint16(local.Port)),
				netip.AddrPortFrom(from.Addr().Unmap(), from.Port())})
		}
	}
	return all
}

// Tickle lets the clients notice that their connections to the address are dead. This machine must
// have the address.
func (k *Kernel) Tickle(addr netip.Addr, all []Connection) error {
	var failed []error
	for _, c := range all {
		if err := c.tickle(); err != nil {
			failed = append(failed, err)
		}
	}

	if len(failed) > 0 {
		return fmt.Errorf("notify %d of %d clients of %s: %w", len(failed), len(all), addr, failed[0])
	}
	return nil
}

// tickle uses its own socket. Packets for dead hosts wait seconds for ARP, and would fill a shared
// socket's buffer, so that none could be sent to the other clients.
func (c Connection) tickle() error {
	network := "ip4:tcp"
	if c.At.Addr().Is6() {
		network = "ip6:tcp"
	}
	conn, err := net.ListenIP(network, &net.IPAddr{IP: c.At.Addr().AsSlice()})
	if err != nil {
		return explain("open a raw socket", err)
	}
	defer conn.Close()

	// A strict firewall on this machine passes only the ACK, with which conntrack adopts an unknown
	// connection. Masquerading translates only the SYN-ACK, whose window conntrack doesn't check.
	client := &net.IPAddr{IP: c.Client.Addr().AsSlice(), Zone: c.Client.Addr().Zone()}
	_, ackErr := conn.WriteTo(tickle.Segment(c.At, c.Client, tickle.ACK), client)
	_, synErr := conn.WriteTo(tickle.Segment(c.At, c.Client, tickle.SYN|tickle.ACK), client)
	if ackErr == nil {
		return nil
	}
	return synErr
}
