package raftwitness

import (
	"sync"
	"time"

	"kineshim/internal/record"
	"kineshim/raftwitness/member"
	"kineshim/raftwitness/transport"
)

// SideChannel exchanges what Raft doesn't replicate: alarms and health reports (peer_alarms.go),
// the cluster settings (peer_settings.go), and whether a server's machine is up (machines.go).
type SideChannel struct {
	voter    askingVoter
	identity member.Identity
	group    *transport.Group
	// dialTCP is Config.Dial, without TLS.
	dialTCP dialFunc
	// report and journal are those of Config.
	report  func(known string) []byte
	journal func() []byte
	// runsWithoutLink is the prober's.
	runsWithoutLink func(record.Member) bool
	started         time.Time
	// dialedDuring maps a server ID to its link at the time of the last direct question.
	dialedDuring sync.Map
}

// askingVoter is what a SideChannel needs of its Node.
type askingVoter interface {
	OtherVoters() []record.Member
	voterOf(server string) (member.Peer, bool)
	isRemote() bool
	addresses(record.Member) []string
	addressOf(record.Member) (string, bool)
	tryNext(m record.Member, address string)
	sendBy(transport.Route, record.Member, transport.Message) (transport.Reply, error)
	askOverLink(timeout time.Duration, server string, m transport.Message) (transport.Reply, error)
	askDirectly(toConnect time.Duration, address, server string, m transport.Message) (transport.Reply, error)
}

func newSideChannel(n *Node, dialTCP dialFunc) *SideChannel {
	return &SideChannel{
		voter: n, identity: n.cfg.Identity, group: n.group, dialTCP: dialTCP,
		report: n.cfg.Report, journal: n.cfg.Journal, runsWithoutLink: n.prober.runsWithoutLink, started: time.Now(),
	}
}

// SideChannel returns the part of this voter that exchanges alarms, settings and pings.
func (n *Node) SideChannel() *SideChannel { return n.sideChannel }

// OtherVoters returns the members with which the side channel communicates.
func (sc *SideChannel) OtherVoters() []record.Member { return sc.voter.OtherVoters() }

// question sends a message that every member answers, even if it rejects this voter's log. It uses
// the link if there is one. A server may have opened a new link from a new address, so a witness on
// site first asks directly, which updates its host cache or detects the move.
func (sc *SideChannel) question(
	timeout time.Duration, address, server string, m transport.Message,
) (transport.Reply, error) {
	current := sc.group.Link(server)
	last, _ := sc.dialedDuring.Load(server)
	checksAddress := sc.identity.Role == record.Witness && !sc.voter.isRemote() && last != current
	if current != nil && !checksAddress {
		return sc.voter.askOverLink(timeout, server, m)
	}

	r, err := sc.voter.askDirectly(timeout, address, server, m)
	if r.Server == server {
		sc.dialedDuring.Store(server, current)
	}
	return r, err
}
