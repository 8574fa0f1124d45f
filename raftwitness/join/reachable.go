package join

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"kineshim/internal/config"
	"kineshim/internal/netio/mdns"
)

// Names resolves host names like this machine does.
type Names struct {
	Lookup func(ctx context.Context, name string) ([]netip.Addr, error)
	// HostsFile is /etc/hosts, which the other machines don't see.
	HostsFile string
}

// dnsTimeout limits a DNS lookup.
const dnsTimeout = 3 * time.Second

// LocalNames resolves with this machine's settings.
func LocalNames() Names {
	return Names{func(ctx context.Context, name string) ([]netip.Addr, error) {
		ctx, cancel := context.WithTimeout(ctx, dnsTimeout)
		defer cancel()
		return net.DefaultResolver.LookupNetIP(ctx, "ip", name)
	}, "/etc/hosts"}
}

// addresses are those of the host, which may be an address itself.
func (n Names) addresses(ctx context.Context, host string) (all []netip.Addr, isName bool, err error) {
	if ip, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{ip.Unmap()}, false, nil
	}
	all, err = n.Lookup(ctx, host)
	for i := range all {
		all[i] = all[i].Unmap()
	}
	return all, true, mdns.Explain(err)
}

// CheckResolvable returns an error if the address (host:port) of a new member has a name that this
// machine can't resolve. Callers only warn, because the name may be created later.
func (n Names) CheckResolvable(ctx context.Context, address string) error {
	host := HostOf(address)
	if host == "" {
		return nil
	}

	if _, _, err := n.addresses(ctx, host); err != nil {
		return fmt.Errorf("both servers must be able to resolve %s: %w", host, err)
	}
	return nil
}

// Advertised checks the host that an operator names as this machine's, and returns what to
// advertise to the other members. If the name is from /etc/hosts, that is the address, because the
// others may not have the name, or use it for another machine. The same holds for the name of a
// virtual address.
func (n Names) Advertised(ctx context.Context, host string, virtual ...netip.Addr) (string, error) {
	host = strings.TrimSpace(host)
	if err := withoutPort(host); err != nil {
		return "", err
	}
	if p, err := netip.ParsePrefix(host); err == nil {
		return "", fmt.Errorf("--advertise %s: specify the address only, without /%d", host, p.Bits())
	}
	host = strings.Trim(host, "[]")
	all, isName, err := n.addresses(ctx, host)
	if err != nil {
		return "", fmt.Errorf("can't resolve %s (%w): %s", host, err, addressHint())
	}
	for _, ip := range all {
		said := host
		if isName {
			said = fmt.Sprintf("%s is %s on this machine, and that", host, ip)
		}
		if why := unreachableReason(ip); why != "" && (isName || !ip.IsLoopback() || isAccidental(ip)) {
			return "", fmt.Errorf("%s %s: %s", said, why, addressHint())
		}
	}
	if i := slices.IndexFunc(all, func(ip netip.Addr) bool { return slices.Contains(virtual, ip) }); i >= 0 {
		return all[i].String(), nil
	}
	if isName && len(all) > 0 && n.inHosts(host) {
		return all[0].String(), nil
	}
	return host, nil
}

// addressHint suggests an address to use instead.
func addressHint() string {
	own, err := OwnAddress()
	if err != nil {
		return "use an address of this machine that the others can reach (ip -brief address)"
	}
	return "use an address that the others can reach; on its default route, this machine has " + own
}

// unreachableReason returns why others can't reach a machine at the address; "" if nothing is wrong with it.
func unreachableReason(ip netip.Addr) string {
	switch {
	case ip.IsLoopback():
		return "is a loopback address, which other machines can't reach"
	case ip.IsUnspecified():
		return "is a wildcard address, which other machines can't connect to"
	case ip.IsMulticast(), ip == netip.AddrFrom4([4]byte{255, 255, 255, 255}):
		return "is a multicast or broadcast address"
	case ip.Is6() && ip.IsLinkLocalUnicast() && ip.Zone() == "":
		return "is a link-local address, which is only valid with an interface name"
	}
	return ""
}

// isAccidental reports whether the address is ::1, 127.0.0.1 or 127.0.1.1, which people use by
// mistake. Someone who uses 127.5.6.7 has all members on one machine, where each needs an address
// of its own.
func isAccidental(ip netip.Addr) bool {
	return ip.Is6() || ip.As4()[1] == 0
}

// inHosts reports whether the name is in the hosts file.
func (n Names) inHosts(name string) bool {
	f, err := os.Open(n.HostsFile)
	if err != nil {
		return false
	}
	defer f.Close()
	for lines := bufio.NewScanner(f); lines.Scan(); {
		line, _, _ := strings.Cut(lines.Text(), "#")
		if fields := strings.Fields(line); len(fields) > 1 && slices.ContainsFunc(fields[1:],
			func(f string) bool { return strings.EqualFold(f, strings.TrimSuffix(name, ".")) }) {
			return true
		}
	}
	return false
}

// Members returns the addresses in a configuration that can't work, as seen from this machine,
// whose name is self. If all members are on loopback, it is a test cluster, and that is fine.
func (n Names) Members(ctx context.Context, self string, members map[string]config.Member) error {
	type place struct {
		key, member, host string
		all               []netip.Addr
	}
	var places []place
	onLoopback := true
	for name, m := range members {
		for key, address := range map[string]string{"raft": m.Raft, "peer": m.Peer, "postgres": m.Postgres} {
			host, _, err := net.SplitHostPort(address)
			if err != nil || host == "" {
				continue
			}
			all, _, err := n.addresses(ctx, host)
			if err != nil {
				continue // reported when connecting
			}
			places = append(places, place{"members." + name + "." + key, name, host, all})
			onLoopback = onLoopback && !slices.ContainsFunc(all, func(ip netip.Addr) bool { return !ip.IsLoopback() })
		}
	}
	if onLoopback && len(members) > 1 {
		return nil
	}
	slices.SortFunc(places, func(a, b place) int { return strings.Compare(a.key, b.key) })
	var errs []error
	for _, p := range places {
		i := slices.IndexFunc(p.all, func(ip netip.Addr) bool { return unreachableReason(ip) != "" })
		if i < 0 {
			continue
		}
		said := p.host
		if ip := p.all[i].String(); ip != p.host {
			said += ", which is " + ip + " on this machine,"
		}
		do := "write the address at which the other members reach " + p.member
		if p.member == self {
			do = addressHint()
		}
		errs = append(errs, fmt.Errorf("  %s: %s %s: %s", p.key, said, unreachableReason(p.all[i]), do))
	}
	return errors.Join(errs...)
}

// checkJoinerAddress refuses a joiner whose address isn't its own, as seen from this machine: the name isn't
// known here, or this machine has the address too, like that of a container bridge. from is the
// address that the joiner connects from.
func (n Names) checkJoinerAddress(ctx context.Context, host, from string, own []netip.Addr) error {
	source, err := netip.ParseAddr(from)
	if err != nil || source.IsLoopback() || slices.Contains(own, source.Unmap().WithZone("")) {
		return nil // it is on this machine
	}
	all, _, err := n.addresses(ctx, host)
	if err != nil {
		return fmt.Errorf("the first node can't resolve %s (%w): join with --advertise and an IP address; "+
			"the request came from %s", host, err, from)
	}
	for _, ip := range all {
		if unreachableReason(ip) != "" || slices.Contains(own, ip.WithZone("")) {
			return fmt.Errorf("%s is an address of the first node itself: "+
				"join with --advertise and an address that the other members can reach; the request came from %s", host, from)
		}
	}
	return nil
}

// ownAddresses are all addresses of this machine.
func ownAddresses() []netip.Addr {
	all, err := net.InterfaceAddrs()
	if err != nil {
		return nil
	}
	var own []netip.Addr
	for _, a := range all {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			own = append(own, p.Addr().Unmap().WithZone(""))
		}
	}
	return own
}
