package join

import (
	"fmt"
	"slices"

	"kineshim/internal/record"
	"kineshim/raftwitness/member"
)

// ReserveRemoteWitness fills the witness's place, so that the two servers can start. No machine ever
// gets this server ID: the real witness replaces it.
func (f *Bootstrap) ReserveRemoteWitness(name, address string) error {
	if f.Complete() {
		return fmt.Errorf("cluster %s is complete. To move its witness, see shimctl witness replace --help", f.Cluster)
	}

	p := member.Peer{Raft: address,
		Name: name, Role: record.Witness, ServerID: member.NewRemoteServerID(name), Address: address}
	for _, server := range f.Peers() {
		switch {
		case server.Role == record.Witness:
		case server.Name == name:
			return fmt.Errorf("the remote witness is named %q: give the server another name with --name", name)
		case slices.Contains([]string{server.Raft, server.Peer, server.Postgres}, address):
			return fmt.Errorf("%s is the address of %s: the witness needs a machine of its own", address, server.Name)
		}
	}

	f.Invitations = slices.DeleteFunc(f.Invitations, func(i Invitation) bool { return i.Role == record.Witness })
	f.Invitations = append(f.Invitations, Invitation{Role: record.Witness, Joiner: &Joiner{Peer: p}})
	return nil
}

// RemoteWitness returns the address of the remote witness; "" if the witness joins with a token.
func (f *Bootstrap) RemoteWitness() string {
	for _, p := range f.Peers() {
		if p.Remote() {
			return p.Raft
		}
	}
	return ""
}
