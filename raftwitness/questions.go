package raftwitness

import (
	"time"

	"kineshim/raftwitness/incarnation"
	"kineshim/raftwitness/transport"
)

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
