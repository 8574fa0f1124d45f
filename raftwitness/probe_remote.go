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
func (pr *prober) sendProbe(m record.Member, last *rehearsal) (transport.Reply, error) {
	current := pr.group.Link(m.ServerID)
	route := transport.Direct
	if m.Remote() && !last.due(current) {
		route = transport.PreferLink
	}

	r, err := pr.voter.sendBy(route, m, transport.Probe{})
	switch {
	case err != nil:
		*last = rehearsal{}
	case route == transport.Direct:
		*last = rehearsal{time.Now(), current}
	}
	return r, err
}

// lacksLink reports whether this is a remote witness that can't call the server.
func (pr *prober) lacksLink(server string) bool {
	return pr.voter.isRemote() && pr.group.Link(server) == nil
}

// runsWithoutLink reports whether a server has kept calling this remote witness without opening a link.
func (pr *prober) runsWithoutLink(m record.Member) bool {
	s := pr.results.of(m.ServerID)
	keptCalling := time.Since(s.plausible) > probeGrace && slices.Contains(pr.hears(), m.Name)
	return pr.lacksLink(m.ServerID) && s.failure() != nil && keptCalling
}

// linkProblem returns why a remote witness can't call the caller or the leader; "" if it can.
func (pr *prober) linkProblem(caller string) (problem string) {
	_, leader := pr.raft.LeaderWithID()
	for _, m := range pr.voter.OtherVoters() {
		matters := m.ServerID == caller || m.ServerID == string(leader)
		if matters && pr.runsWithoutLink(m) {
			return fmt.Sprintf("it is remote, and %s keeps no link to it: "+
				"check whether the router ends long connections", m.Name)
		}

		if err := pr.results.of(m.ServerID).failure(); err != nil && m.ServerID == caller {
			problem = fmt.Sprintf("it can't call %s (%.200v)", m.Name, err)
		}
	}
	return problem
}
