// Package subnets finds the subnets of this machine in which given hosts are, and chooses among its
// addresses one that lasts.
package subnets

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"
)

// lookupTimeout limits the lookup of one name.
const lookupTimeout = 2 * time.Second

// Subnet is an address of this machine, with its prefix length.
type Subnet struct {
	Prefix    netip.Prefix
	Interface string
}

// Local returns all addresses of this machine.
func Local() (all []Subnet, err error) {
	links, err := net.Interfaces()
	if err != nil {
		return nil, fmt.Errorf("list this machine's interfaces: %w", err)
	}

	for _, link := range links {
		addresses, err := link.Addrs()
		if err != nil {
			return nil, fmt.Errorf("list the addresses of %s: %w", link.Name, err)
		}
		for _, a := range addresses {
			if p, err := netip.ParsePrefix(a.String()); err == nil {
				all = append(all, Subnet{p, link.Name})
			}
		}
	}
	return all, nil
}

// Containing returns the subnets that contain one of the addresses.
func Containing(all []Subnet, addresses []netip.Addr) []Subnet {
	return slices.DeleteFunc(slices.Clone(all),
		func(s Subnet) bool { return !slices.ContainsFunc(addresses, s.Prefix.Contains) })
}

// Resolve returns the addresses of hosts, which may have a port. It skips wildcards, and names that
// don't resolve: the validation of the configuration reports those.
func Resolve(ctx context.Context, hosts ...string) (all []netip.Addr) {
	for _, host := range slices.Compact(withoutPorts(hosts)) {
		ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
		found, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
		cancel()

		for _, a := range found {
			a = a.Unmap().WithZone("")
			if !a.IsUnspecified() && !slices.Contains(all, a) {
				all = append(all, a)
			}
		}
	}
	return all
}

func withoutPorts(addresses []string) (hosts []string) {
	for _, a := range addresses {
		if host, _, err := net.SplitHostPort(a); err == nil {
			a = host
		}
		hosts = append(hosts, a)
	}
	return hosts
}
