package raftwitness

import (
	"fmt"
	"slices"
	"time"

	"kineshim/internal/record"
	"kineshim/raftwitness/transport"
	"kineshim/raftwitness/transport/link"
)

// rehearseEvery is how often a probe of a remote witness opens a new connection, as a vote request does.
// A router may keep the link while it blocks those.
const rehearseEvery = time.Minute

// rehearsal is the time of a successful probe on a new connection, and the link at that time.
type rehearsal struct {
	at   time.Time
	link *link.Link
}

func (r rehearsal) due(current *link.Link) bool {
	return current == nil || current != r.link || time.Since(r.at) >= rehearseEvery
}

// sendProbe uses a remote witness's link between rehearsals, because a TLS handshake costs 5 KB on a line
// that may be metered. After a failure, only a new connection counts.
func (n *Node) sendProbe(m record.Member, last *rehearsal) (transport.Reply, error) {
	current := n.group.Link(m.ServerID)
	route := transport.Direct
	if m.Remote() && !last.due(current) {
		route = transport.PreferLink
	}

	r, err := n.sendBy(route, m, transport.Probe{})
	switch {
	case err != nil:
		*last = rehearsal{}
	case route == transport.Direct:
		*last = rehearsal{time.Now(), current}
	}
	return r, err
}

// lacksLink reports whether this is a remote witness that can't call the server.
func (n *Node) lacksLink(server string) bool { return n.isRemote() && n.group.Link(server) == nil }

// runsWithoutLink reports whether a server has kept calling this remote witness without opening a link.
func (n *Node) runsWithoutLink(m record.Member) bool {
	s := n.probes.of(m.ServerID)
	keptCalling := time.Since(s.plausible) > probeGrace && slices.Contains(n.hears(), m.Name)
	return n.lacksLink(m.ServerID) && s.failure() != nil && keptCalling
}

// linkProblem returns why a remote witness can't call the caller or the leader; "" if it can.
func (n *Node) linkProblem(caller string) (problem string) {
	_, leader := n.raft.LeaderWithID()
	for _, m := range n.OtherVoters() {
		matters := m.ServerID == caller || m.ServerID == string(leader)
		if matters && n.runsWithoutLink(m) {
			return fmt.Sprintf("it is remote, and %s keeps no link to it: upgrade %[1]s to 0.6.0 or later. "+
				"If it runs that already, check whether the router ends long connections", m.Name)
		}

		if err := n.probes.of(m.ServerID).failure(); err != nil && m.ServerID == caller {
			problem = fmt.Sprintf("it can't call %s (%.200v)", m.Name, err)
		}
	}
	return problem
}
