package hostcache

import (
	"context"
	"net"
	"net/netip"
)

// First returns the first IP address of a host:port, after any redirection.
func (c *Cache) First(ctx context.Context, address string) (netip.Addr, error) {
	host, _, err := net.SplitHostPort(c.Redirected(address))
	if err != nil {
		return netip.Addr{}, err
	}
	if ip, err := netip.ParseAddr(host); err == nil {
		return ip.Unmap(), nil
	}
	all, err := c.Lookup(ctx, host)
	if err != nil {
		return netip.Addr{}, err
	}
	return all[0].Unmap(), nil
}
