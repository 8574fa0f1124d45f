package k3ssetup

import (
	"cmp"
	"net/netip"
	"strings"

	"kineshim/internal/config"
	"kineshim/internal/netio/subnets"
	"kineshim/k3s/k3sconfig"
)

// Range is a range from which k3s assigns addresses.
type Range struct {
	// Flag is cluster-cidr for pods, or service-cidr.
	Flag   string
	Prefix netip.Prefix
}

var rangeFlags = []string{"cluster-cidr", "service-cidr"}

// ipv6Ranges are k3s's defaults on a node whose first address is IPv6.
var ipv6Ranges = map[string]string{"cluster-cidr": "fd00:42::/56", "service-cidr": "fd00:43::/112"}

// Ranges returns the valid ranges of a k3s with these node addresses.
func Ranges(k k3sconfig.Server, nodeIPs []string) (all []Range) {
	flags := k.Flags()
	ipv6 := len(nodeIPs) > 0 && strings.Contains(nodeIPs[0], ":")

	for _, flag := range rangeFlags {
		value := flags.Shared(flag)
		if ipv6 && len(flags[flag]) == 0 {
			value = ipv6Ranges[flag]
		}
		for _, item := range splitList(value) {
			if p, err := netip.ParsePrefix(item); err == nil {
				all = append(all, Range{flag, p.Masked()})
			}
		}
	}
	return all
}

// NodeIPs returns the addresses that the k3s on this machine uses, or would get from the drop-in.
func NodeIPs(cfg config.Node, k k3sconfig.Server) []string {
	addresses, _ := subnets.Usable() // NewDropIn reports an error
	k.HasData = false                // an existing k3s gets no node-ip, but usually has the same address
	return splitList(cmp.Or(k.NodeIP, nodeIP(cfg, k, addresses)))
}

func splitList(value string) []string {
	return strings.FieldsFunc(value, func(r rune) bool { return r == ',' || r == ' ' })
}
