package witnessenroll

import (
	"context"
	"io"

	"kineshim/enroll/hostfirewall"
	"kineshim/internal/record"
	"kineshim/raftwitness/join"
	"kineshim/raftwitness/member"
)

// printFirewall prints the commands for this machine's firewall, if it has one.
func (o Options) printFirewall(ctx context.Context, s witnessSetup, servers []string, stdout io.Writer) {
	needs := hostfirewall.Needs{
		Own:     []string{s.cfg.Listen, o.Advertise},
		Servers: servers,
		Open:    []hostfirewall.Port{hostfirewall.TCP(s.cfg.Listen)},
	}
	if len(servers) == 0 { // they arrive from the internet
		own, _ := join.OwnAddress() // without a default route, firewalld's default zone is used
		needs.Own = append(needs.Own, own)
	}
	needs.Print(ctx, stdout)
}

// serversOf returns the Raft addresses of the cluster's servers. They mean nothing in the network of a
// remote witness, which gets none.
func serversOf(id member.Identity) (all []string) {
	if id.Self().Remote() {
		return nil
	}

	for _, p := range id.Peers {
		if p.Role == record.Data {
			all = append(all, p.Raft)
		}
	}
	return all
}
