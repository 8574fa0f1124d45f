package hostcache

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"

	"kineshim/internal/netio/mdns"
)

// resolveFunc is the type of net.Resolver.LookupNetIP.
type resolveFunc func(ctx context.Context, network, host string) ([]netip.Addr, error)

// lookup returns the host's addresses, IPv4 first, because that is where net.Listen binds a name.
//
// The two families are queried separately. A combined query succeeds if one of them does, so a
// single lost packet would drop the known addresses of the other.
func lookup(ctx context.Context, resolve resolveFunc, host string, known []netip.Addr) ([]netip.Addr, error) {
	families := []struct {
		network string
		addrs   []netip.Addr
		err     error
	}{{network: "ip4"}, {network: "ip6"}}
	var wg sync.WaitGroup
	for i := range families {
		f := &families[i]
		wg.Go(func() { f.addrs, f.err = resolve(ctx, f.network, host) })
	}
	wg.Wait()

	var all []netip.Addr
	failure := mdns.Explain(&net.DNSError{Name: host, Err: "no such host", IsNotFound: true})
	answered := false
	for _, f := range families {
		dnsErr, failed := errors.AsType[*net.DNSError](f.err)
		if failed = failed && !dnsErr.IsNotFound; failed {
			f.addrs, failure = known, mdns.Explain(f.err)
		}
		for _, a := range f.addrs {
			a = a.Unmap()
			isOfFamily := a.Is4() == (f.network == "ip4")

			switch {
			case !isOfFamily || slices.Contains(all, a):
			case !isPlausible(a, known):
				failure = &net.DNSError{Name: host, Err: "ignoring the answer " + a.String() +
					", which other machines can't reach: check /etc/hosts and the name server"}
			default:
				all, answered = append(all, a), answered || !failed
			}
		}
	}
	if !answered {
		return nil, failure
	}
	return all, nil
}

// isPlausible reports whether a host with the known addresses may now have addr. DNS filters answer
// with the unspecified address, and cloud-init gives a machine's own name 127.0.1.1 at each boot.
func isPlausible(addr netip.Addr, known []netip.Addr) bool {
	if addr.IsLoopback() {
		return len(known) == 0 || slices.ContainsFunc(known, netip.Addr.IsLoopback)
	}
	if addr.IsLinkLocalUnicast() {
		return addr.Is4() || addr.Zone() != ""
	}
	return addr.IsGlobalUnicast()
}
