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
func (sc *SideChannel) PingPeer() transport.Sighting { return sc.pingPeerOf(sc.identity.ServerID) }

// AskWitnessAboutPeer has the witness do the same.
func (sc *SideChannel) AskWitnessAboutPeer() transport.Sighting {
	for _, m := range sc.voter.OtherVoters() {
		if m.Role != record.Witness {
			continue
		}
		r, err := sc.voter.sendBy(transport.PreferLink, m, transport.PingPeer{})
		if err == nil && r.Server == m.ServerID {
			return r.Peer
		}
	}
	return transport.Unknown
}

// pingPeerOf tests the data node other than the given one.
func (sc *SideChannel) pingPeerOf(server string) transport.Sighting {
	for _, m := range sc.voter.OtherVoters() {
		if m.Role != record.Data || m.ServerID == server {
			continue
		}
		if sc.voter.isRemote() {
			return sc.pingOverLink(m)
		}
		return sc.pingAddresses(m)
	}
	return transport.Unknown
}

// pingAddresses connects to all of a server's addresses.
func (sc *SideChannel) pingAddresses(m record.Member) transport.Sighting {
	addresses := sc.voter.addresses(m)
	results := make(chan transport.Sighting, len(addresses))
	for _, address := range addresses {
		go func() { results <- sc.pingAddress(m, address) }() // each of its steps has a timeout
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
func (sc *SideChannel) pingAddress(m record.Member, address string) transport.Sighting {
	enrolled, _ := sc.identity.PeerByName(m.Name)
	fromWitnessFile := sc.identity.Role == record.Witness && address != m.Address && address != enrolled.Raft

	sighting := ping(sc.dialTCP, address)
	if sighting == transport.Heard && fromWitnessFile && sc.anotherAnswers(m, address) {
		return transport.Unknown
	}
	return sighting
}

// anotherAnswers reports whether something other than the server's voter answers at the address.
func (sc *SideChannel) anotherAnswers(m record.Member, address string) bool {
	r, err := sc.voter.askDirectly(askTimeout, address, m.ServerID, transport.Ask{})
	failure, _ := errors.AsType[net.Error](err)
	stoppedOrHung := errors.Is(err, syscall.ECONNREFUSED) || (failure != nil && failure.Timeout())
	return !stoppedOrHung && r.Server != m.ServerID
}

// pingOverLink is a remote witness's test. The server's address means nothing where it runs, or belongs
// to another machine. A stopped kineshim is silent too, but the other server's own ping hears its kernel.
func (sc *SideChannel) pingOverLink(m record.Member) transport.Sighting {
	_, err := sc.voter.askOverLink(pingTimeout, m.ServerID, transport.Ask{})
	switch {
	case err == nil || sc.runsWithoutLink(m):
		return transport.Heard
	case time.Since(sc.started) < linksOpenWithin:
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
