package k3ssetup

import (
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"

	"kineshim/internal/config"
	"kineshim/internal/netio/subnets"
	"kineshim/k3s/k3sconfig"
)

// WarnOfRoute compares the default route with what the k3s on this machine needs. Its flannel
// ignores node-ip: without flannel-iface, it takes the default route's interface, or exits.
func WarnOfRoute(cfg config.Node, k k3sconfig.Server, warn func(string)) {
	if config.IsLoopback(cfg.Self().Raft) { // a trial on one machine
		return
	}
	addresses, err := subnets.Usable()
	if err != nil {
		warn("check the default route: " + err.Error())
		return
	}

	nodeIPs := NodeIPs(cfg, k)
	family, familyName := routeFamily(nodeIPs, addresses)
	routeLink, found, err := defaultRoute(family)
	switch {
	case err != nil:
		warn("check the default route: " + err.Error())
	case !found: // even without flannel, since the host's own packets to a Service need a route
		warn("this machine has no default route for " + familyName + ", which k3s needs: add one to the network " +
			"configuration of the interface that leads to the other server. Its gateway need not exist")
	case len(nodeIPs) > 0 && flannelFollowsRoute(k):
		if own, ok := findAddress(addresses, nodeIPs[0]); ok && own.Interface != routeLink {
			warn(flannelWarning(k, own, nodeIPs))
		}
	}
}

// flannelWarning only prints the line, because all Nodes must use the same network, and we see one.
func flannelWarning(k k3sconfig.Server, own subnets.Address, nodeIPs []string) string {
	lines := "\n\n  flannel-iface: " + own.Interface
	if k.HasData && k.NodeIP == "" && k.DropInNodeIP == "" { // see RequireNodeIP
		lines += "\n  node-ip: " + strings.Join(nodeIPs, ",")
	}

	return fmt.Sprintf("k3s's flannel sends traffic between pods through the default route's interface, but this "+
		"server's address %s is on %s. Unless all Nodes reach each other through their default routes' interfaces, "+
		"add this to %s, and the equivalent on the other Nodes%s%s\n",
		own.IP(), own.Interface, k.ConfigFile(), restartStep(k, k3sconfig.Value{}), lines)
}

// flannelFollowsRoute reports whether k3s has flannel, and leaves the choice of its network to it.
func flannelFollowsRoute(k k3sconfig.Server) bool {
	flags := k.Flags()
	hasVPN := k.Setting("vpn-auth") != "" || k.Setting("vpn-auth-file") != ""
	hasExternalIP := flags.Shared("flannel-external-ip") == "true" && k.Setting("node-external-ip") != ""

	return flags.Shared("flannel-backend") != "none" && k.FlannelInterface == "" && !hasVPN && !hasExternalIP
}

// routeFamily returns the family in which flannel looks for the route: IPv4, unless k3s has only
// IPv6.
func routeFamily(nodeIPs []string, addresses subnets.Addresses) (family int, name string) {
	hasIPv4 := slices.ContainsFunc(nodeIPs, func(ip string) bool { return !strings.Contains(ip, ":") })
	if len(nodeIPs) == 0 {
		hasIPv4 = slices.ContainsFunc(addresses, isIPv4)
	}

	if !hasIPv4 {
		return netlink.FAMILY_V6, "IPv6"
	}
	return netlink.FAMILY_V4, "IPv4"
}

// defaultRoute finds the first default route in the main table, as flannel does. link is "" if that
// has several interfaces, or none.
func defaultRoute(family int) (link string, found bool, err error) {
	routes, err := netlink.RouteList(nil, family)
	if err != nil {
		return "", false, err
	}

	i := slices.IndexFunc(routes, func(r netlink.Route) bool {
		return r.Dst == nil || strings.HasSuffix(r.Dst.String(), "/0")
	})
	if i < 0 || routes[i].LinkIndex == 0 {
		return "", i >= 0, nil
	}

	device, err := net.InterfaceByIndex(routes[i].LinkIndex)
	if err != nil {
		return "", false, err
	}
	return device.Name, true, nil
}
