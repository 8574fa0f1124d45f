// Package members reports what a voter knows about the cluster's members. The witness links it too.
package members

import (
	"fmt"
	"sync/atomic"

	"kineshim/internal/pki"
	"kineshim/internal/record"
	"kineshim/raftwitness"
	"kineshim/raftwitness/member"
	"kineshim/status/alarm"
)

// List is the cluster's current membership. It is safe for concurrent use.
type List struct {
	id    member.Identity
	voter atomic.Pointer[raftwitness.Node]
}

// New returns a list with the members of the node's enrollment, until SetVoter is called.
func New(id member.Identity) *List { return &List{id: id} }

// SetVoter makes the list follow the voter's cluster record.
func (l *List) SetVoter(voter *raftwitness.Node) { l.voter.Store(voter) }

// All returns the members in the cluster record or, before there is one, in the enrollment.
func (l *List) All() []record.Member {
	if voter := l.voter.Load(); voter != nil {
		if r, _ := voter.Record(); r.Initialized() {
			return r.Members
		}
	}
	return l.id.Members()
}

// ServerID returns the member's current server ID.
func (l *List) ServerID(name string) (string, bool) {
	for _, m := range l.All() {
		if m.Name == name && !m.Lost {
			return m.ServerID, true
		}
	}
	return "", false
}

// IsDataNode accepts the certificates of data nodes that are members in the cluster record. A
// replaced node's old certificate is refused.
func (l *List) IsDataNode(id pki.ID) error {
	if id.Role != pki.Data {
		return fmt.Errorf("%s is not a data node", id.Server)
	}
	return l.isMember(id)
}

// MayReplicate accepts the replication certificates of those data nodes.
func (l *List) MayReplicate(id pki.ID) error {
	if id.Role != pki.Replication {
		return fmt.Errorf("%s has no certificate for replication", id.Server)
	}
	return l.isMember(id)
}

func (l *List) isMember(id pki.ID) error {
	for _, m := range l.All() {
		if m.ServerID == id.Server && !m.Lost {
			return nil
		}
	}
	return fmt.Errorf("%s is no longer a member of this cluster: it was replaced or given up", id.Server)
}

// IsRevoked reports whether the operator's credentials are revoked. It uses the latest record on
// disk, because a node without a majority has no current one after a restart.
func (l *List) IsRevoked(operator string) (bool, error) {
	rec, err := l.voter.Load().LastRecord()
	return rec.IsRevoked(operator), err
}

// RaftAddresses returns the Raft addresses in the enrollment and, if voter isn't nil, in the
// cluster record. A remote witness dials none, and may be unable to resolve them.
func RaftAddresses(id member.Identity, voter *raftwitness.Node) (all []string) {
	if id.Self().Remote() {
		return nil
	}

	for _, p := range id.Peers {
		all = append(all, p.Raft)
	}
	if voter != nil {
		r, _ := voter.Record()
		for _, m := range r.Members {
			all = append(all, m.Address)
		}
	}
	return all
}

// AskAlarms asks the other members for their alarm state.
func AskAlarms(voter *raftwitness.Node) []alarm.Other {
	var all []alarm.Other
	for _, a := range voter.SideChannel().AskAlarms(nil) {
		all = append(all, alarm.NewOther(a.Member, a.Answered, a.Answer))
	}
	return all
}
