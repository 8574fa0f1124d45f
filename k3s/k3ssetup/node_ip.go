package k3ssetup

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"kineshim/internal/config"
	"kineshim/internal/netio/subnets"
	"kineshim/k3s/k3sconfig"
)

// nodeIP returns k3s's node-ip; "" leaves it to the operator or to k3s. Without one, k3s takes an
// IPv6 virtual address for the server's own, and with flannel-iface it refuses to start beside any
// virtual address.
func nodeIP(cfg config.Node, k k3sconfig.Server, addresses subnets.Addresses) string {
	vips := virtualAddresses(cfg)
	confused := (len(vips) > 0 && k.FlannelInterface != "") || slices.ContainsFunc(vips, netip.Addr.Is6)
	keepsItsAddress := k.HasData && k.DropInNodeIP == "" && !confused
	if k.NodeIP != "" || keepsItsAddress {
		return ""
	}

	addresses = addresses.Without(vips...)
	host, _, _ := net.SplitHostPort(cfg.Self().Peer) // it has been validated
	previous := strings.Split(k.DropInNodeIP, ",")
	isPrevious := func(a subnets.Address) bool { return slices.Contains(previous, a.IP().String()) }
	isMember := func(a subnets.Address) bool { return a.IP().String() == host }
	// Agents and clients are in the virtual address's subnet. The members may have a link of their own.
	besideVIP := func(a subnets.Address) bool { return slices.ContainsFunc(vips, a.Prefix.Contains) }
	isMemberBesideVIP := func(a subnets.Address) bool { return isMember(a) && besideVIP(a) }

	link := k.FlannelInterface
	if a, ok := firstMatch(addresses, isPrevious, isMemberBesideVIP, besideVIP, isMember); ok && link == "" {
		link = a.Interface
	}
	addresses = slices.DeleteFunc(addresses, func(a subnets.Address) bool { return a.Interface != link })

	var chosen []string
	for _, ipv6 := range families(k.ClusterCIDR, addresses) {
		ofFamily := slices.DeleteFunc(slices.Clone(addresses), func(a subnets.Address) bool { return a.IP().Is6() != ipv6 })
		a, ok := firstMatch(ofFamily, isPrevious, isMember, besideVIP, func(subnets.Address) bool { return true })
		if !ok {
			return ""
		}

		ip := a.IP()
		if alreadyChosen := isPrevious(a) || isMember(a); !alreadyChosen {
			ip = ofFamily.Lasting(ip)
		}
		chosen = append(chosen, ip.String())
	}
	return strings.Join(chosen, ",")
}

// WarnOfNodeIP warns if the drop-in for cfg has another node-ip than k has so far, and names each
// address in node-ip that may not last. Call it before the drop-in is written.
func WarnOfNodeIP(cfg config.Node, k k3sconfig.Server, warn func(string)) {
	addresses, err := subnets.Usable()
	if err != nil {
		warn("check k3s's node-ip: " + err.Error())
		return
	}

	old, next := k.DropInNodeIP, nodeIP(cfg, k, addresses)
	hadAddress := old != "" || k.HasData
	if hadAddress && next != old && k.NodeIP == "" {
		const unset = "k3s's own choice"
		warn(fmt.Sprintf("k3s's node-ip changes from %s to %s", cmp.Or(old, unset), cmp.Or(next, unset)))
	}

	ips := splitList(cmp.Or(k.NodeIP, next))
	for i, ip := range ips {
		a, ok := findAddress(addresses, ip)
		if !ok || a.Risk() == "" {
			continue
		}

		lasting := addresses.Without(virtualAddresses(cfg)...).Lasting(a.IP())
		line, firstStep := slices.Clone(ips), ""
		line[i] = lasting.String()
		if lasting == a.IP() {
			line[i], firstStep = "ADDRESS", "give "+a.Interface+" a static ADDRESS, such as a ULA (fd00::/8), and "
		}

		place := nodeIPPlace(k)
		warn(fmt.Sprintf("k3s's node-ip %s %s. k3s can't start without that address: %sset \"node-ip: %s\" in %s. "+
			"If k3s is already configured for kineshim, also run shimctl k3s configure%s",
			ip, a.Risk(), firstStep, strings.Join(line, ","), place.File, restartStep(k, place)))
	}
}

// nodeIPPlace returns where the operator has set node-ip, or should set it.
func nodeIPPlace(k k3sconfig.Server) k3sconfig.Value {
	for _, v := range slices.Backward(k.Values("node-ip")) {
		if v.File != k.DropIn {
			return v
		}
	}
	return k3sconfig.Value{File: k.ConfigFile()}
}

func findAddress(addresses subnets.Addresses, text string) (subnets.Address, bool) {
	ip, _ := netip.ParseAddr(text) // an invalid one isn't found
	return addresses.Find(ip)
}

func isIPv4(a subnets.Address) bool { return a.IP().Is4() }

// RequireNodeIP returns an error if an existing k3s couldn't restart while this server has a virtual address.
// The drop-in can't fix that: it doesn't exist before a migration, or after its rollback.
func RequireNodeIP(cfg config.Node, k k3sconfig.Server) error {
	if !k.HasData || k.FlannelInterface == "" || k.NodeIP != "" || k.UsesKineshim() && k.DropInNodeIP != "" {
		return nil
	}
	addresses, err := subnets.Usable()
	if err != nil {
		return err
	}
	return requireNodeIP(cfg, k, addresses)
}

func requireNodeIP(cfg config.Node, k k3sconfig.Server, addresses subnets.Addresses) error {
	for _, v := range cfg.VIPs {
		vip, _ := v.Prefix() // it has been validated
		inSubnet := func(a subnets.Address) bool {
			return a.Interface == k.FlannelInterface && a.Prefix.Contains(vip.Addr())
		}
		shared := v.Interface == k.FlannelInterface || v.Interface == "" && slices.ContainsFunc(addresses, inSubnet)
		if shared && !v.HookOnly {
			return fmt.Errorf("k3s has flannel-iface but no node-ip, so it can't start while %s also has the virtual "+
				"address. Add this line to %s, and run this again:\n\n  node-ip: %s", k.FlannelInterface,
				k3sconfig.DefaultFile, cmp.Or(nodeIP(cfg, k, addresses), "ADDRESS"))
		}
	}
	return nil
}

// StaleNodeIP returns an address in the drop-in's node-ip that this machine doesn't have; "" if there is none.
func StaleNodeIP(k k3sconfig.Server) (string, error) {
	addresses, err := subnets.Usable()
	for ip := range strings.SplitSeq(k.DropInNodeIP, ",") {
		if _, ok := findAddress(addresses, ip); err == nil && !ok {
			return ip, nil
		}
	}
	return "", err
}

// families returns, for each address in node-ip, whether it is IPv6. k3s requires the families of
// cluster-cidr.
func families(clusterCIDR string, addresses subnets.Addresses) (ipv6 []bool) {
	if clusterCIDR == "" {
		return []bool{!slices.ContainsFunc(addresses, isIPv4)}
	}
	for cidr := range strings.SplitSeq(clusterCIDR, ",") {
		ipv6 = append(ipv6, strings.Contains(cidr, ":"))
	}
	return ipv6
}

// firstMatch returns an address that satisfies the earliest possible condition.
func firstMatch(addresses subnets.Addresses, conditions ...func(subnets.Address) bool) (subnets.Address, bool) {
	for _, matches := range conditions {
		if i := slices.IndexFunc(addresses, matches); i >= 0 {
			return addresses[i], true
		}
	}
	return subnets.Address{}, false
}
