package podnetwork

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"strings"

	"kineshim/k3s/k3sconfig"
)

const (
	firewallManual = "docs/start/requirements.md#firewalls"
	// applyInterface also writes node-ip, without which k3s can't start beside a virtual address.
	applyInterface = "shimctl k3s configure && systemctl restart k3s"
)

// port returns the UDP port of flannel's tunnel; 0 if the backend has none.
func (c *checker) port(p path) int {
	switch p.backend {
	case "vxlan":
		return c.k3s.Flags().VXLANPort()
	case "wireguard": // k3s calls it wireguard-native
		return p.family.wireGuardPort
	}
	return 0
}

func (c *checker) podRange() string { return c.k3s.Flags().Shared("cluster-cidr") }

// describe says how flannel sends the traffic.
func (c *checker) describe(p path) string {
	port := "without a port of its own"
	if c.port(p) != 0 {
		port = fmt.Sprintf("on UDP port %d", c.port(p))
	}
	if c.port(p) != 0 && c.k3s.Setting("flannel-conf") != "" {
		port += " unless flannel-conf changes it"
	}

	// With flannel-external-ip, the address may be a router's.
	link := cmp.Or(linkWith(p.own.flannelIP), c.k3s.FlannelInterface, "the default route's interface")
	return fmt.Sprintf("flannel uses %s, %s, from %s (%s) to %s", p.backend, port, link, p.own.flannelIP,
		p.other.flannelIP)
}

// remedy has one step per line. Flannel takes the default route's interface and ignores node-ip, so
// a difference between the two comes first.
func (c *checker) remedy(p path) string {
	var steps []string
	if !c.k3s.Enabled("flannel-external-ip") {
		steps = interfaceSteps(p)
	}

	between := fmt.Sprintf("between %s and %s", p.own.flannelIP, p.other.flannelIP)
	firewall := fmt.Sprintf("let both servers' firewalls admit and forward %s", c.podRange())
	switch {
	case c.port(p) != 0:
		firewall = fmt.Sprintf("open UDP port %d %s, and %s", c.port(p), between, firewall)
	case p.backend == "host-gw":
		firewall += "; host-gw also needs a network without a router " + between
	}
	if len(steps) > 0 {
		firewall = "otherwise, " + firewall
	}
	return strings.Join(append(steps, firewall, "see "+firewallManual), "\n")
}

func interfaceSteps(p path) (steps []string) {
	if link := linkWith(p.own.nodeIP); link != "" && link != linkWith(p.own.flannelIP) {
		steps = append(steps, fmt.Sprintf("k3s's node-ip is on %s: add the line `flannel-iface: %s` to %s, and run: %s",
			link, link, k3sconfig.DefaultFile, applyInterface))
	}
	if p.other.nodeIP.IsValid() && p.other.nodeIP != p.other.flannelIP {
		steps = append(steps, fmt.Sprintf("on %s, set flannel-iface to the interface that has %s, and run: %s",
			p.other.node, p.other.nodeIP, applyInterface))
	}
	return steps
}

// linkWith returns the name of this machine's interface that has the address; "" if none is known.
func linkWith(ip netip.Addr) string {
	links, _ := net.Interfaces() // the finding is useful without the name
	for _, link := range links {
		addresses, _ := link.Addrs()
		for _, a := range addresses {
			if prefix, err := netip.ParsePrefix(a.String()); err == nil && prefix.Addr() == ip {
				return link.Name
			}
		}
	}
	return ""
}
