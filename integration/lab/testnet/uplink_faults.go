package testnet

import (
	"errors"
	"fmt"
	"net"
)

// largeRules drop packets as they arrive. Before they are sent, several may still be one for the
// kernel.
const largeRules = `table ip uplink {
	counter large {}
	chain mtu { type filter hook prerouting priority -500; iifname wan meta length > %d counter name large drop; }
}`

// DropAbove makes the uplink drop larger packets in both directions, without an ICMP message.
func (u *Uplink) DropAbove(bytes int) error {
	rules := fmt.Sprintf(largeRules, bytes)
	return errors.Join(u.nft(Switch, rules), u.nft(u.host, rules))
}

// TooLarge counts the packets that DropAbove has dropped, in both directions.
func (u *Uplink) TooLarge() (int, error) {
	outgoing, err := u.packets(u.host, "large")
	if err != nil {
		return 0, err
	}
	incoming, err := u.packets(Switch, "large")
	return outgoing + incoming, err
}

// SendBothWays sends one UDP packet of that size in each direction.
func (u *Uplink) SendBothWays(bytes int) error {
	const headerBytes, discardPort = 28, "9"
	send := func(from, to string) error {
		return u.net.In(from, func() error {
			c, err := net.Dial("udp", net.JoinHostPort(to, discardPort))
			if err != nil {
				return err
			}
			defer c.Close()

			_, err = c.Write(make([]byte, bytes-headerBytes))
			return err
		})
	}
	return errors.Join(send(Switch, RemoteAddress), send(u.host, u.public.String()))
}

// limitRules act like "ufw limit": an address that connects too often is rejected, until it has
// paused for 30 seconds.
const limitRules = `table ip ratelimit {
	set banned { type ipv4_addr; flags dynamic, timeout; timeout 30s; }
	chain input {
		type filter hook input priority 0;
		tcp dport != %d accept
		ct state new ip saddr @banned update @banned { ip saddr } reject
		ct state new limit rate over 12/minute burst 5 packets add @banned { ip saddr } reject
	}
}`

// LimitConnections makes the remote host's firewall limit the rate of connections to a port.
func (u *Uplink) LimitConnections(port int) error {
	return u.nft(u.host, fmt.Sprintf(limitRules, port))
}

// RemoveLimit undoes LimitConnections.
func (u *Uplink) RemoveLimit() error { return u.nft(u.host, "delete table ip ratelimit") }
