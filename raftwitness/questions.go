package raftwitness

import (
	"time"

	"kineshim/internal/record"
	"kineshim/raftwitness/incarnation"
	"kineshim/raftwitness/transport"
)

// question sends a message that every member answers, even if it rejects this voter's log. It uses the
// link if there is one. A server may have opened a new link from a new address, so a witness on site
// first asks directly, which updates its host cache or detects the move.
func (n *Node) question(timeout time.Duration, address, server string, m transport.Message) (transport.Reply, error) {
	current := n.group.Link(server)
	last, _ := n.dialedDuring.Load(server)
	checksAddress := n.cfg.Identity.Role == record.Witness && !n.isRemote() && last != current
	if current != nil && !checksAddress {
		return n.askOverLink(timeout, server, m)
	}

	r, err := n.askDirectly(timeout, address, server, m)
	if r.Server == server {
		n.dialedDuring.Store(server, current)
	}
	return r, err
}

func (n *Node) askOverLink(timeout time.Duration, server string, m transport.Message) (transport.Reply, error) {
	stream, err := n.group.Stream(server)
	if err != nil {
		return transport.Reply{}, err
	}
	defer stream.Close()

	stream.SetDeadline(time.Now().Add(timeout))
	return n.group.Send(stream, server, incarnation.Claim{}, m)
}

// askDirectly asks whoever answers at the address, which should be the server.
func (n *Node) askDirectly(
	toConnect time.Duration, address, server string, m transport.Message,
) (transport.Reply, error) {
	if n.isRemote() {
		return transport.Reply{}, transport.ErrNoLink
	}

	began := time.Now()
	c, err := n.cfg.Dial(address, toConnect)
	if err != nil {
		return transport.Reply{}, err
	}
	defer c.Close()

	roundTrip := time.Since(began) / 2 // one for TCP and one for TLS
	c.SetDeadline(time.Now().Add(askTimeout + roundTrip))
	return n.group.Send(c, server, incarnation.Claim{}, m)
}
