// Package watches resets the connections that this machine's pods have to a dead API server. It also
// releases connection attempts that are tied to dead pods.
//
// kube-proxy's DNAT ties each connection to one server. A watch only receives, so client-go notices a dead
// server after up to 45 s, and its pod acts on old endpoints until then. Without its conntrack entry, the
// connection's next packet goes to a live server, which resets it. A tickle causes that packet.
package watches

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

const (
	// probes is how many connections must succeed. While a Service still has the dead one of two servers,
	// each does with a probability of one half.
	probes = 12
	// probeTimeout is generous for a connection within this machine or its LAN.
	probeTimeout = 150 * time.Millisecond
)

// ErrStillInService means that new connections to the Service fail too. kube-proxy may not have updated
// its rules yet.
var ErrStillInService = errors.New("connections to the kubernetes Service fail")

// flow is a TCP connection from a client to a Service, which conntrack sends to a server.
type flow struct{ client, service, server netip.AddrPort }

func flowOf(f *netlink.ConntrackFlow) flow {
	at := func(ip net.IP, port uint16) netip.AddrPort {
		a, _ := netip.AddrFromSlice(ip) // an invalid address matches no server
		return netip.AddrPortFrom(a.Unmap(), port)
	}
	if f.Forward.Protocol != unix.IPPROTO_TCP {
		return flow{}
	}
	return flow{at(f.Forward.SrcIP, f.Forward.SrcPort), at(f.Forward.DstIP, f.Forward.DstPort),
		at(f.Reverse.SrcIP, f.Reverse.SrcPort)}
}

// tiedTo selects the flows that DNAT sends to a server, and records them.
type tiedTo struct {
	server netip.AddrPort
	found  []flow
}

// MatchConntrackFlow implements netlink.CustomConntrackFilter.
func (t *tiedTo) MatchConntrackFlow(entry *netlink.ConntrackFlow) bool {
	f := flowOf(entry)
	matches := f.server == t.server && f.service != t.server
	if matches {
		t.found = append(t.found, f)
	}
	return matches
}

// Reset resets the connections that DNAT has tied to the server, and returns their number. It needs
// CAP_NET_ADMIN and CAP_NET_RAW. It uses the network namespace of the calling thread.
func Reset(ctx context.Context, server netip.AddrPort) (int, error) {
	family := netlink.InetFamily(netlink.FAMILY_V4)
	if server.Addr().Is6() {
		family = netlink.FAMILY_V6
	}
	entries, err := netlink.ConntrackTableList(netlink.ConntrackTable, family)
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		return 0, fmt.Errorf("list conntrack's entries: %w", err)
	}
	listed := tiedTo{server: server}
	var probed []netip.AddrPort
	for _, entry := range entries {
		if !listed.MatchConntrackFlow(entry) {
			continue
		}
		if service := flowOf(entry).service; !slices.Contains(probed, service) {
			if err := probe(ctx, service); err != nil {
				return 0, fmt.Errorf("%w: %w", ErrStillInService, err)
			}
			probed = append(probed, service)
		}
	}
	if len(listed.found) == 0 {
		return 0, nil
	}
	deleted := tiedTo{server: server}
	if _, err = netlink.ConntrackDeleteFilters(netlink.ConntrackTable, family, &deleted); err != nil {
		err = fmt.Errorf("delete conntrack's entries: %w", err)
	}
	for _, f := range deleted.found { // also after an error, because no later call would find them
		if failed := notify(f, int(family)); failed != nil && err == nil {
			err = fmt.Errorf("notify %s: %w", f.client, failed)
		}
	}
	return len(deleted.found), err
}

func probe(ctx context.Context, service netip.AddrPort) error {
	for range probes {
		c, err := (&net.Dialer{Timeout: probeTimeout}).DialContext(ctx, "tcp", service.String())
		if err != nil {
			return err
		}
		_ = c.Close() // nothing was sent
	}
	return nil
}
