package k3ssetup

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"kineshim/internal/config"
	"kineshim/internal/netio/subnets"
	"kineshim/k3s/k3sconfig"
)

// Mistake is something in the operator's configuration with which k3s won't work.
type Mistake struct {
	Problem, Remedy string
	// MayWork is true if the effect depends on what we can't see, such as other machines' addresses.
	MayWork bool
	// Severe is true if k3s runs with it, but harms the cluster.
	Severe bool
}

// network is what k3s's addresses must fit.
type network struct {
	local []subnets.Subnet
	// used has the members' addresses and the virtual ones.
	used, virtual []netip.Addr
}

// spareRanges are suggested in place of a range that overlaps.
var spareRanges = map[string][]string{
	"cluster-cidr": {"10.52.0.0/16", "172.28.0.0/16", "fd00:52::/56"},
	"service-cidr": {"10.53.0.0/16", "172.29.0.0/16", "fd00:53::/112"},
}

// FindMistakes checks the k3s on this machine against the members that cfg has so far.
func FindMistakes(ctx context.Context, cfg config.Node, k k3sconfig.Server) ([]Mistake, error) {
	local, err := subnets.Local()
	if err != nil {
		return nil, err
	}

	var hosts []string
	for _, name := range slices.Sorted(maps.Keys(cfg.Members)) {
		m := cfg.Members[name]
		hosts = append(hosts, m.Raft, m.Peer, m.Postgres)
	}
	n := network{local: local, virtual: virtualAddresses(cfg)}
	n.used = append(subnets.Resolve(ctx, hosts...), n.virtual...)

	return slices.Concat(syntaxMistakes(k), n.nodeIPMistakes(k), n.overlaps(k, Ranges(k, NodeIPs(cfg, k))),
		electionMistakes(k), n.advertiseMistakes(k), etcdMistakes(cfg, k)), nil
}

func syntaxMistakes(k k3sconfig.Server) (all []Mistake) {
	for _, place := range k.WithoutKeys {
		all = append(all, Mistake{
			Problem: "k3s can't read " + place,
			Remedy:  `write each option as "key: value", with a space after the colon and no leading dashes`,
		})
	}

	for _, flag := range rangeFlags {
		for _, item := range splitList(k.Flags().Shared(flag)) {
			if _, err := netip.ParsePrefix(item); err != nil {
				all = append(all, Mistake{
					Problem: fmt.Sprintf("k3s's %s is not an address range", flag),
					Remedy:  fmt.Sprintf("write it like %s: %s", flag, spareRanges[flag][0]),
				})
				break
			}
		}
	}
	return all
}

// nodeIPMistakes checks the operator's node-ip. StaleNodeIP checks that of the drop-in.
func (n network) nodeIPMistakes(k k3sconfig.Server) (all []Mistake) {
	if overridden := k.Setting("node-ip") != k.NodeIP; overridden {
		return nil
	}

	for _, item := range splitList(k.NodeIP) {
		ip, err := netip.ParseAddr(item)
		isLocal := slices.ContainsFunc(n.local, func(s subnets.Subnet) bool { return s.Prefix.Addr() == ip })

		m := Mistake{Remedy: "set node-ip to this machine's own address"}
		switch {
		case err != nil:
			m.Problem = "k3s's node-ip is not an IP address"
		case slices.Contains(n.virtual, ip):
			m.Problem = fmt.Sprintf("k3s's node-ip %s is a virtual address, which moves between the servers", ip)
		case !isLocal && !ip.IsUnspecified():
			m.Problem = fmt.Sprintf("k3s's node-ip %s is not an address of this machine", ip)
		default:
			continue
		}
		all = append(all, m)
	}
	return all
}

func (n network) overlaps(k k3sconfig.Server, ranges []Range) (all []Mistake) {
	if k.Agent { // only servers have the ranges in their files
		return nil
	}

	networks := n.memberNetworks()
	for _, r := range ranges {
		i := slices.IndexFunc(networks, r.Prefix.Overlaps)
		if i < 0 {
			continue
		}

		// A LAN such as 10.0.0.0/8 may have no machine in the range, and another CNI may ignore it.
		hasMember := slices.ContainsFunc(n.used, r.Prefix.Contains)
		otherCNI := r.Flag == "cluster-cidr" && k.Flags().Shared("flannel-backend") == "none"

		m := Mistake{
			Problem: fmt.Sprintf("k3s's %s %s overlaps the members' network %s, so k3s can make machines in that "+
				"range unreachable", r.Flag, r.Prefix, networks[i]),
			Remedy:  "move those machines to other addresses, because an existing k3s can't change its ranges",
			MayWork: !hasMember || otherCNI,
		}
		if !k.HasData {
			m.Remedy = fmt.Sprintf("before you install k3s, set an unused range in %s on both servers%s",
				k3sconfig.DefaultFile, n.suggestion(r, ranges))
		}
		all = append(all, m)
	}
	return all
}

// memberNetworks returns the members' subnets on this machine, followed by their single addresses.
func (n network) memberNetworks() (all []netip.Prefix) {
	for _, s := range subnets.Containing(n.local, n.used) {
		all = append(all, s.Prefix.Masked())
	}
	for _, a := range n.used {
		all = append(all, netip.PrefixFrom(a, a.BitLen()))
	}
	return all
}

// suggestion names a replacement for r that overlaps nothing known; "" if there is none.
func (n network) suggestion(r Range, ranges []Range) string {
	taken := n.memberNetworks()
	for _, s := range n.local {
		taken = append(taken, s.Prefix)
	}
	for _, other := range ranges {
		taken = append(taken, other.Prefix)
	}

	for _, text := range spareRanges[r.Flag] {
		spare := netip.MustParsePrefix(text)
		sameFamily := spare.Addr().Is6() == r.Prefix.Addr().Is6()
		if sameFamily && !slices.ContainsFunc(taken, spare.Overlaps) {
			return fmt.Sprintf(", such as %s: %s", r.Flag, spare)
		}
	}
	return ""
}
