// Package dialfailure classifies failed connections to a member, and has the likely causes of each
// kind.
package dialfailure

import (
	"errors"
	"fmt"
	"net"
	"syscall"

	"kineshim/internal/netio/mdns"
	"kineshim/internal/pki"
)

// Kind is how a connection has failed. Its values appear in the status.
type Kind string

const (
	// NoAnswer means that nothing came back from the host.
	NoAnswer Kind = "no_answer"
	// Refused means that the host, or a firewall in its place, has rejected the connection.
	Refused Kind = "refused"
	// HandshakeTimeout means that the connection was accepted, but the TLS handshake didn't
	// complete.
	HandshakeTimeout Kind = "handshake_timeout"
	// NotAuthenticated means that something has answered, but not as the member.
	NotAuthenticated Kind = "not_authenticated"
	// Unresolved and NoRoute mean that no packet was sent to the member.
	Unresolved Kind = "unresolved"
	NoRoute    Kind = "no_route"
)

// KindOf classifies the error of a TCP or TLS dial. It returns "" for any other error.
func KindOf(err error) Kind {
	_, accepted := errors.AsType[*pki.HandshakeError](err)
	_, unresolved := errors.AsType[*net.DNSError](err)
	failure, ok := errors.AsType[net.Error](err)
	timedOut := ok && failure.Timeout()

	switch {
	case accepted && timedOut:
		return HandshakeTimeout
	case accepted:
		return NotAuthenticated
	case unresolved:
		return Unresolved
	case errors.Is(err, syscall.ECONNREFUSED):
		return Refused
	case errors.Is(err, syscall.ENETUNREACH):
		return NoRoute
	case timedOut, errors.Is(err, syscall.EHOSTUNREACH): // the latter: no reply to ARP, or firewalld's rejection
		return NoAnswer
	}
	return ""
}

// Failure is a failed connection to a member's Raft port. The zero Failure is none.
type Failure struct {
	Kind Kind
	// Address is the host:port that was dialed.
	Address string
}

// HasMulticastName reports whether the address has a name that only mDNS resolves.
func (f Failure) HasMulticastName() bool {
	host, _, err := net.SplitHostPort(f.Address)
	return err == nil && mdns.IsName(host)
}

// Member is the member that was dialed.
type Member struct {
	Name           string
	Server, Remote bool
}

func (m Member) program() string {
	if m.Server {
		return "kineshim"
	}
	return "raftwitness"
}

// Evidence returns what has happened, as a clause; "" if the kind is unknown.
func (f Failure) Evidence() string {
	switch f.Kind {
	case NoAnswer:
		return "no answer from " + f.Address
	case Refused:
		return f.Address + " refused the connection"
	case HandshakeTimeout:
		return f.Address + " accepted the connection, but the TLS handshake timed out"
	case NotAuthenticated:
		return f.Address + " accepted the connection, but didn't authenticate"
	case Unresolved:
		return "the name in " + f.Address + " can't be resolved"
	case NoRoute:
		return "no route to " + f.Address
	}
	return ""
}

// Describe returns the evidence and its likely causes; "" if the kind is unknown.
func (f Failure) Describe(m Member) string {
	network, wrongHost := "its network", "a second device uses its address"
	if m.Remote {
		network, wrongHost = "this site's uplink", "its address has changed"
	}

	var causes string
	switch f.Kind {
	case NoAnswer:
		causes = fmt.Sprintf("%s or %s is down, a firewall drops or rate-limits connections, or %s",
			m.Name, network, wrongHost)
	case Refused:
		causes = m.program() + " is stopped, a firewall rejects or rate-limits connections, or " + wrongHost
	case HandshakeTimeout:
		causes = m.program() + " is hung, or the network is congested or drops large packets"
	case NotAuthenticated:
		causes = m.program() + " is starting or has lost its state, or something else listens there"
	case Unresolved:
		causes = "the name server is unreachable, or lacks that name"
		if f.HasMulticastName() {
			causes = mdns.ErrUnsupported.Error()
		}
	case NoRoute:
		causes = "an interface or a router on the way is down"
	default:
		return ""
	}
	return f.Evidence() + ". Likely causes: " + causes
}
