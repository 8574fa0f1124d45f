package members

import (
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"

	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/netio/hostcache"
	"kineshim/internal/record"
	"kineshim/raftwitness"
	"kineshim/raftwitness/member"
)

// Listening returns the condition ListenAddressAbsent. Virtual addresses don't count, because a standby
// never has them.
func Listening(self string, absent []hostcache.Absence, vips []config.VIP) health.Condition {
	c := health.Fail(healthcode.ListenAddressAbsent, self, nil).Say("%s lacks an address on which it should listen.", self).Do(
		fmt.Sprintf("on %s, check the cable and the address (ip -brief address). It listens there as soon as the "+
			"address appears", self),
		fmt.Sprintf("on %s: %s", self, config.AddressChangeRemedy))

	for _, a := range absent {
		isVirtual := slices.ContainsFunc(vips, func(v config.VIP) bool {
			prefix, err := v.Prefix()
			return err == nil && slices.Contains(a.IPs, prefix.Addr())
		})
		if !isVirtual {
			c = c.Because(fmt.Sprintf("%s can't listen on %s: %v", self, a.Address, a.Err))
		}
	}
	return c.PassIfEmpty()
}

// withMoves replaces the condition MemberUnreachable of each member that calls from a new address.
func withMoves(own health.Report, id member.Identity, moves []raftwitness.Move) health.Report {
	for _, m := range moves {
		own = own.Where(func(c health.Condition) bool { return c.Code != healthcode.MemberUnreachable || c.Subject != m.Name })
		enrolled, _ := id.PeerByName(m.Name)
		own = append(own, moved(m, enrolled.At(m.Known)))
	}
	return own
}

// explainAbsence adds this member's new address to its failing ListenAddressAbsent, if another member
// reports one. It takes only the address from that report, which may be a stolen witness's.
func explainAbsence(own health.Report, self member.Peer, reports map[string]health.Report) {
	i := slices.IndexFunc(own, func(c health.Condition) bool { return c.Code == healthcode.ListenAddressAbsent && c.Fails() })
	if i < 0 {
		return
	}

	oldHost, _, _ := net.SplitHostPort(self.Raft)
	for _, observer := range slices.Sorted(maps.Keys(reports)) {
		from, err := netip.ParseAddr(reports[observer].Get(healthcode.MemberUnreachable, self.Name).Get(healthcode.CallsFrom))
		if err != nil || from.Zone() != "" || from.String() == oldHost {
			continue
		}

		c := moved(raftwitness.Move{Name: self.Name, From: from, Known: self.Raft}, self)
		own[i].Summary, own[i].Remedy = c.Summary, c.Remedy
		return
	}
}

// moved returns the condition of a member that is known as peer. Its remedy needs no majority.
func moved(m raftwitness.Move, peer member.Peer) health.Condition {
	c := health.Fail(healthcode.MemberUnreachable, m.Name, nil).Say("%s.", m)
	c = c.With(healthcode.CallsFrom, m.From.String())
	oldHost, _, _ := net.SplitHostPort(m.Known)

	if _, err := netip.ParseAddr(oldHost); err != nil {
		c = c.Do(fmt.Sprintf("make %s resolve to %s on all members, in DNS or /etc/hosts", oldHost, m.From))
	} else {
		c = c.Do(fmt.Sprintf("give %s the address %s again, and reserve it in the router", m.Name, oldHost))
		c = c.Do(keepAddress(peer.OnHost(m.From.String()), oldHost)...)
	}

	return c.Do(fmt.Sprintf("if %s has not moved, but has two addresses or is behind NAT: open %s in the firewall",
		m.Name, m.Known))
}

// keepAddress returns the steps that make a member's new addresses known.
func keepAddress(p member.Peer, oldHost string) []string {
	files, entry := "kineshim.yaml on each running server", fmt.Sprintf("raft: '%s'", p.Raft)
	last := "or, if both servers are running: shimctl witness replace"
	if p.Role == record.Data {
		files += " and to raftwitness.yaml"
		entry += fmt.Sprintf(", peer: '%s', postgres: '%s'", p.Peer, p.Postgres)
		last = "k3s needs the new address too: see docs/operate/maintenance.md#change-ip-addresses"
	}

	return []string{
		fmt.Sprintf("or keep the new address: add this to %s, and restart those services: members: {%s: {%s}}",
			files, p.Name, entry),
		fmt.Sprintf("if a member's file already has %s, replace that address there instead", oldHost),
		last,
	}
}
