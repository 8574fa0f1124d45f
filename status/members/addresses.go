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
	"kineshim/internal/health/observed"
	"kineshim/internal/netio/hostcache"
	"kineshim/internal/record"
	"kineshim/raftwitness"
	"kineshim/raftwitness/member"
)

// Listening returns the condition ListenAddressAbsent. Virtual addresses don't count, because a standby
// never has them.
func Listening(self string, absent []hostcache.Absence, vips []config.VIP) health.Condition {
	var found observed.AbsentAddresses
	for _, a := range absent {
		isVirtual := slices.ContainsFunc(vips, func(v config.VIP) bool {
			prefix, err := v.Prefix()
			return err == nil && slices.Contains(a.IPs, prefix.Addr())
		})
		if !isVirtual {
			found.Absent = append(found.Absent, observed.NamedError{Name: a.Address, Err: fmt.Sprint(a.Err)})
		}
	}

	return health.FailIf(len(found.Absent) > 0, healthcode.ListenAddressAbsent, self, found)
}

// withMoves replaces the condition MemberUnreachable of each member that calls from a new address.
func withMoves(own health.Report, id member.Identity, moves []raftwitness.Move) health.Report {
	for _, m := range moves {
		own = own.Where(func(c health.Condition) bool {
			return c.Code != healthcode.MemberUnreachable || c.Subject != m.Name
		})
		enrolled, _ := id.PeerByName(m.Name)
		c := health.Fail(healthcode.MemberUnreachable, m.Name, moved(enrolled.At(m.Known), m.From))
		own = append(own, c.With(healthcode.CallsFrom, m.From.String()))
	}
	return own
}

// explainAbsence adds this member's new address to its failing ListenAddressAbsent, if another member
// reports one. It takes only the address from that report, which may be a stolen witness's.
func explainAbsence(own health.Report, self member.Peer, reports map[string]health.Report) {
	i := slices.IndexFunc(own, func(c health.Condition) bool {
		return c.Code == healthcode.ListenAddressAbsent && c.Fails()
	})
	if i < 0 {
		return
	}

	oldHost, _, _ := net.SplitHostPort(self.Raft)
	for _, observer := range slices.Sorted(maps.Keys(reports)) {
		unreachable := reports[observer].Get(healthcode.MemberUnreachable, self.Name)
		from, err := netip.ParseAddr(unreachable.Get(healthcode.CallsFrom))
		if err != nil || from.Zone() != "" || from.String() == oldHost {
			continue
		}

		found, _ := own[i].Params.(observed.AbsentAddresses)
		found.Move = moved(self, from)
		own[i].Params = found
		return
	}
}

// moved describes a member that is known as peer, and connects from another address.
func moved(peer member.Peer, from netip.Addr) observed.MovedMember {
	now := peer.OnHost(from.String())
	return observed.MovedMember{
		From: from.String(), Known: peer.Raft, IsServer: peer.Role == record.Data,
		Raft: now.Raft, Peer: now.Peer, Postgres: now.Postgres,
	}
}
