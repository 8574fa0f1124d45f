package doctor

import (
	"cmp"
	"slices"
	"strings"

	"kineshim/internal/config"
	"kineshim/internal/record"
	"kineshim/raftwitness/join"
	raftmember "kineshim/raftwitness/member"
)

// member is one of the three members, with the addresses at which this node connects to it; "" if
// it has none, or none is known.
type member struct {
	name string
	// server is its server ID when this node was enrolled; "" before that. The member may have been
	// replaced since.
	server               string
	raft, peer, postgres string
}

func (m member) witness() bool { return m.peer == "" && m.postgres == "" }

// ports returns its addresses, with their names in the configuration and for operators.
func (m member) ports() []port {
	var all []port
	for _, p := range []port{{"raft", "Raft", m.raft}, {"peer", "peer", m.peer}, {"postgres", "PostgreSQL", m.postgres}} {
		if p.address != "" {
			all = append(all, p)
		}
	}
	return all
}

// port is one address of a member.
type port struct{ key, name, address string }

// complete adds the members' addresses from the enrollment, as kineshim does. Without an identity it
// changes nothing.
func complete(cfg *config.Node, id *raftmember.Identity) error {
	if id == nil {
		return nil
	}
	return join.CompleteMembers(cfg, *id)
}

// membersOf returns this node and the other known members, data nodes first. Before the enrollment,
// the configuration may not name them all.
func membersOf(cfg config.Node, id *raftmember.Identity) (self member, others []member) {
	self.name = cfg.Name
	for name, c := range cfg.Members {
		m := member{name: name, raft: c.Raft, peer: c.Peer, postgres: c.Postgres}
		if id != nil {
			p, _ := id.PeerByName(name)
			m.server = p.ServerID
		}
		if name == cfg.Name {
			self = m
			continue
		}
		others = append(others, m)
	}
	slices.SortFunc(others, func(a, b member) int {
		if a.witness() != b.witness() {
			if a.witness() {
				return 1
			}
			return -1
		}
		return strings.Compare(a.name, b.name)
	})
	return self, others
}

// otherData returns the other data node.
func otherData(others []member) member {
	for _, m := range others {
		if !m.witness() {
			return m
		}
	}
	return member{}
}

// other returns the other data node's name for use in a sentence.
func (n *node) other() string {
	return cmp.Or(otherData(n.others).name, "the other data node")
}

// isRemote reports whether the member is a remote witness. While kineshim is stopped, that is only known
// as of this node's enrollment.
func (n *node) isRemote(m member) bool {
	if current := n.status.Member(m.name); current != nil {
		return current.GetRemote()
	}
	return m.witness() && record.Member{Name: m.name, Role: record.Witness, ServerID: m.server}.Remote()
}

// nameOf returns the member's name in a server ID; see raftmember.NewServerID.
func nameOf(server string) string {
	if i := strings.LastIndexByte(server, '-'); i > 0 {
		return server[:i]
	}
	return server
}
