package watches

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
)

// unansweredBy selects the connection attempts that DNAT sends to one of these addresses.
type unansweredBy []netip.Addr

// MatchConntrackFlow implements netlink.CustomConntrackFilter.
func (pods unansweredBy) MatchConntrackFlow(entry *netlink.ConntrackFlow) bool {
	tcp, _ := entry.ProtoInfo.(*netlink.ProtoInfoTCP)
	if tcp == nil || tcp.State != nl.TCP_CONNTRACK_SYN_SENT {
		return false
	}

	f := flowOf(entry)
	return f.service != f.server && slices.Contains(pods, f.server.Addr())
}

// ReleaseAttempts deletes the conntrack entries of unanswered connections to dead pods, and returns their
// number. For two minutes, such an entry would send each retry to the same pod, and also any new connection
// from the same client port. It needs CAP_NET_ADMIN, and uses the network namespace of the calling thread.
func ReleaseAttempts(pods []netip.Addr) (int, error) {
	released := 0
	for family, isOfFamily := range map[netlink.InetFamily]func(netip.Addr) bool{
		netlink.FAMILY_V4: netip.Addr.Is4, netlink.FAMILY_V6: netip.Addr.Is6,
	} {
		if !slices.ContainsFunc(pods, isOfFamily) {
			continue
		}

		n, err := netlink.ConntrackDeleteFilters(netlink.ConntrackTable, family, unansweredBy(pods))
		released += int(n)
		if err != nil {
			return released, fmt.Errorf("delete conntrack's entries: %w", err)
		}
	}
	return released, nil
}
