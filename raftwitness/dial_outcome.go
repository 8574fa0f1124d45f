package raftwitness

import (
	"errors"
	"net"
	"slices"
	"sync"
	"time"

	"kineshim/internal/netio/dialfailure"
	"kineshim/internal/pki"
)

type dialFunc = func(address string, timeout time.Duration) (net.Conn, error)

// notesOutcome wraps a dialer, to record whether the expected voter authenticates at each address.
func (n *Node) notesOutcome(dial dialFunc) dialFunc {
	return func(address string, timeout time.Duration) (net.Conn, error) {
		began := time.Now()
		conn, err := dial(address, timeout)
		if failed, ok := errors.AsType[*pki.HandshakeError](err); ok {
			n.cfg.Hosts.Reject(address, failed.Remote)
		}

		secure, _ := conn.(*pki.Conn)
		switch {
		case err != nil:
			n.noteAnswer(address, "", began, dialfailure.KindOf(err))
		case secure == nil: // a test without TLS
		case n.noteAnswer(address, secure.Peer.Server, began, dialfailure.NotAuthenticated):
			n.cfg.Hosts.Confirm(address, conn.RemoteAddr())
		default:
			n.cfg.Hosts.Reject(address, conn.RemoteAddr())
		}
		return conn, err
	}
}

// noteAnswer records which server has authenticated at the address; "": none. It reports whether
// the address is that server's. For any other voter with that address, the dial has failed in the
// given way.
func (n *Node) noteAnswer(address, server string, began time.Time, kind dialfailure.Kind) (expected bool) {
	for _, p := range n.peers() {
		if slices.Contains(n.addresses(p.Member), address) {
			reached := p.ServerID == server
			n.callers.dialed(p.ServerID, reached)
			expected = expected || reached

			last := lastDial{began: began}
			if !reached {
				last.failure = dialfailure.Failure{Kind: kind, Address: address}
			}
			n.prober.dials.note(p.ServerID, last)
		}
	}
	return expected
}

// DialFailures returns, by name, how the last connection to each other voter has failed. A voter is
// missing if that connection succeeded. Every member dials the others for their health reports, so
// this covers the other data node too, which isn't probed.
func (n *Node) DialFailures() map[string]dialfailure.Failure {
	all := map[string]dialfailure.Failure{}
	for _, m := range n.OtherVoters() {
		if f := n.prober.dials.failureOf(m.ServerID); f.Kind != "" {
			all[m.Name] = f
		}
	}
	return all
}

// lastDials has the latest completed dial of each voter, by server ID.
type lastDials struct {
	mu       sync.Mutex
	byServer map[string]lastDial
}

type lastDial struct {
	began   time.Time
	failure dialfailure.Failure
}

// refusalCountsFor is how long a refusal outweighs dials without an answer. A firewall that rejects
// by ICMP answers only some, because Linux limits those messages to one a second (icmp_ratelimit).
const refusalCountsFor = 10 * time.Second

// note ignores a dial that has timed out after a later one was answered.
func (ds *lastDials) note(server string, d lastDial) {
	ds.mu.Lock()
	defer ds.mu.Unlock()

	if ds.byServer == nil {
		ds.byServer = map[string]lastDial{}
	}

	last := ds.byServer[server]
	justRefused := last.failure.Kind == dialfailure.Refused && d.began.Sub(last.began) < refusalCountsFor
	outweighed := justRefused && d.failure.Kind == dialfailure.NoAnswer
	if !d.began.Before(last.began) && !outweighed {
		ds.byServer[server] = d
	}
}

func (ds *lastDials) failureOf(server string) dialfailure.Failure {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	return ds.byServer[server].failure
}
