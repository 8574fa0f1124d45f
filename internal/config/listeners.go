package config

import (
	"net"
	"net/netip"
)

// Listener is a port that the node opens on its machine.
type Listener struct {
	// Key is the YAML key that configures it.
	Key string
	// Address is host:port.
	Address string
	// Virtual means that it is on a virtual address, which the machine may not have at the moment.
	Virtual bool
}

// Listeners returns all ports that the node opens, except those for the other members.
func (n *Node) Listeners() []Listener {
	var all []Listener
	for _, a := range n.ClientAddresses() {
		all = append(all, Listener{Key: "client_listen", Address: a.HostPort})
	}
	for _, l := range []Listener{
		{Key: "control_listen", Address: n.ControlListen}, {Key: "http_listen", Address: n.HTTPListen},
		{Key: "apiserver.listen", Address: n.APIServer.Listen},
	} {
		if l.Address != "" {
			all = append(all, l)
		}
	}
	for _, a := range n.Applications.Listen {
		all = append(all, Listener{Key: "applications.listen", Address: a})
	}
	for _, v := range n.VIPs {
		p, err := v.Prefix()
		if err != nil {
			continue
		}
		for _, x := range []struct {
			key  string
			port int
		}{{"vip_etcd.port", n.VIPEtcd.Port}, {"applications.port", n.Applications.Port}} {
			if x.port != 0 {
				all = append(all, Listener{x.key, netip.AddrPortFrom(p.Addr(), uint16(x.port)).String(), true})
			}
		}
	}
	return all
}

// Listeners returns the ports that the witness opens.
func (w *Witness) Listeners() []Listener {
	all := []Listener{{Key: "listen", Address: w.Listen}}
	if w.HTTPListen != "" {
		all = append(all, Listener{Key: "http_listen", Address: w.HTTPListen})
	}
	return all
}

// MemberListeners returns the ports that the node opens for the other members, if they are known.
func (n *Node) MemberListeners() []Listener {
	own, ok := n.Members[n.Name]
	if !ok {
		return nil
	}
	key := "members." + n.Name
	return []Listener{
		{Key: key + ".raft", Address: own.Raft},
		{Key: key + ".peer", Address: own.Peer},
		{Key: key + ".postgres", Address: own.Postgres},
	}
}

// listeners rejects conflicting ports. Only one listener can have an address, and a wildcard
// address conflicts with every specific one.
func (m *fieldErrors) listeners(n *Node) {
	all := append(n.Listeners(), n.MemberListeners()...)
	for i, a := range all {
		for _, b := range all[:i] {
			if a.Key != b.Key && a.excludes(b) { // conflicts within one key are reported by that key's own check
				m.add(a.Key, "%s conflicts with %s in %s: use specific addresses instead of a wildcard, or another port",
					a.Address, b.Address, b.Key)
			}
		}
	}
}

// excludes reports whether the two can't be open at the same time.
func (l Listener) excludes(other Listener) bool {
	host, port, err := net.SplitHostPort(l.Address)
	otherHost, otherPort, otherErr := net.SplitHostPort(other.Address)
	if err != nil || otherErr != nil || port != otherPort || port == "0" {
		return false
	}
	return host == otherHost || isUnspecifiedHost(host) || isUnspecifiedHost(otherHost)
}

// isUnspecifiedHost reports whether the host means all interfaces.
func isUnspecifiedHost(host string) bool {
	return host == "" || host == "::" || host == "0.0.0.0" // Go listens on IPv6, too, for 0.0.0.0
}

// AddressChangeRemedy is for a listener whose address the machine lacks.
const AddressChangeRemedy = "if this machine has a new address, see docs/operate/maintenance.md#change-ip-addresses"
