package raftwitness

import (
	"errors"
	"net"
	"syscall"
	"time"

	"kineshim/internal/record"
	"kineshim/raftwitness/transport"
	"kineshim/raftwitness/transport/link"
)

// pingTimeout leaves time for the witness's reply within the timeout of a hello.
const pingTimeout = time.Second

// linksOpenWithin is how long a running server may need to open its link to a witness that has just
// started: to give up the old link, and for one failed attempt.
const linksOpenWithin = link.MaxSilence + 2*(sendTimeout+relinkMaxDelay)

// PingPeer tests whether the other data node's machine is up, even if nothing runs on it.
func (n *Node) PingPeer() transport.Sighting { return n.pingPeerOf(n.cfg.Identity.ServerID) }

// AskWitnessAboutPeer has the witness do the same.
func (n *Node) AskWitnessAboutPeer() transport.Sighting {
	for _, m := range n.OtherVoters() {
		if m.Role != record.Witness {
			continue
		}
		if r, err := n.sendBy(transport.PreferLink, m, transport.PingPeer{}); err == nil && r.Server == m.ServerID {
			return r.Peer
		}
	}
	return transport.Unknown
}

// pingPeerOf tests the data node other than the given one.
func (n *Node) pingPeerOf(server string) transport.Sighting {
	for _, m := range n.OtherVoters() {
		if m.Role != record.Data || m.ServerID == server {
			continue
		}
		if n.isRemote() {
			return n.pingOverLink(m)
		}
		return n.pingAddresses(m)
	}
	return transport.Unknown
}

// pingAddresses connects to all of a server's addresses.
func (n *Node) pingAddresses(m record.Member) transport.Sighting {
	addresses := n.addresses(m)
	results := make(chan transport.Sighting, len(addresses))
	for _, address := range addresses {
		go func() { results <- n.pingAddress(m, address) }() // each of its steps has a timeout
	}

	all := transport.Unknown
	for range addresses {
		switch <-results {
		case transport.Heard:
			return transport.Heard
		case transport.Silent:
			all = transport.Silent
		}
	}
	return all
}

// pingAddress allows for a witness's file, whose addresses apply to all its clusters: a server of the
// same name at another site says nothing about this one.
func (n *Node) pingAddress(m record.Member, address string) transport.Sighting {
	enrolled, _ := n.cfg.Identity.PeerByName(m.Name)
	fromWitnessFile := n.cfg.Identity.Role == record.Witness && address != m.Address && address != enrolled.Raft

	sighting := ping(n.dialTCP, address)
	if sighting == transport.Heard && fromWitnessFile && n.anotherAnswers(m, address) {
		return transport.Unknown
	}
	return sighting
}

// anotherAnswers reports whether something other than the server's voter answers at the address.
func (n *Node) anotherAnswers(m record.Member, address string) bool {
	r, err := n.askDirectly(askTimeout, address, m.ServerID, transport.Ask{})
	failure, _ := errors.AsType[net.Error](err)
	stoppedOrHung := errors.Is(err, syscall.ECONNREFUSED) || (failure != nil && failure.Timeout())
	return !stoppedOrHung && r.Server != m.ServerID
}

// pingOverLink is a remote witness's test. The server's address means nothing where it runs, or belongs
// to another machine. A stopped kineshim is silent too, but the other server's own ping hears its kernel.
func (n *Node) pingOverLink(m record.Member) transport.Sighting {
	_, err := n.askOverLink(pingTimeout, m.ServerID, transport.Ask{})
	switch {
	case err == nil || n.prober.runsWithoutLink(m):
		return transport.Heard
	case time.Since(n.started) < linksOpenWithin:
		return transport.Unknown
	}
	return transport.Silent
}

// ping relies on the machine's kernel, which refuses a connection if the voter isn't running.
func ping(dial func(string, time.Duration) (net.Conn, error), address string) transport.Sighting {
	c, err := dial(address, pingTimeout)
	_, noAddress := errors.AsType[*net.DNSError](err)
	failure, _ := errors.AsType[net.Error](err)
	switch {
	case err == nil:
		c.Close()
		return transport.Heard
	case errors.Is(err, syscall.ECONNREFUSED):
		return transport.Heard
	case errors.Is(err, syscall.EHOSTUNREACH), !noAddress && failure != nil && failure.Timeout():
		return transport.Silent
	}
	return transport.Unknown // the fault is on this machine
}
