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
	network := "ip4:tcp"
	if addr.Is6() {
		network = "ip6:tcp"
	}
	conn, err := net.ListenIP(network, &net.IPAddr{IP: addr.AsSlice()})
	if err != nil {
		return explain("notify the clients of "+addr.String(), err)
	}
	defer conn.Close()
	var failed []error
	for _, c := range all {
		if _, err := conn.WriteTo(tickle.Segment(c.At, c.Client, tickle.ACK),
			&net.IPAddr{IP: c.Client.Addr().AsSlice(), Zone: c.Client.Addr().Zone()}); err != nil {
			failed = append(failed, err)
		}
	}
	if len(failed) > 0 {
		return fmt.Errorf("notify %d of %d clients of %s: %w", len(failed), len(all), addr, failed[0])
	}
	return nil
}
