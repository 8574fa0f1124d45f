// Package dialfailure classifies failed connections to a member, and has the likely causes of each
// kind.
package dialfailure

import (
	"errors"
	"fmt"
	"net"
	"syscall"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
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

func (f Failure) hasMulticastName() bool {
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
		if f.hasMulticastName() {
			causes = mdns.ErrUnsupported.Error()
		}
	case NoRoute:
		causes = "an interface or a router on the way is down"
	default:
		return ""
	}
	return f.Evidence() + ". Likely causes: " + causes
}

// Explain adds the evidence to the member's failing condition. Unless nothing has answered, it also
// replaces the remedy, which is about power and network. from is the member that has dialed.
func (f Failure) Explain(c health.Condition, from string, m Member) health.Condition {
	evidence := f.Describe(m)
	if evidence == "" {
		return c
	}
	c = c.Because(evidence)

	service := fmt.Sprintf("on %s: systemctl status %s", m.Name, m.program())
	switch f.Kind {
	case Refused: // a firewall's rejection looks the same as a stopped service
		firewall := "make the firewall admit " + f.Address + " without a rate limit"
		c.Remedy = []string{service + ". If it is running, " + firewall}
	case HandshakeTimeout, NotAuthenticated:
		c.Remedy = []string{service}
	case Unresolved:
		c.Remedy = []string{fmt.Sprintf("check the DNS record for %s, and the name server of %s", f.Address, from)}
		if f.hasMulticastName() {
			c.Remedy = []string{fmt.Sprintf("on %s, add the name in %s to /etc/hosts, or give %s another address: "+
				"see docs/operate/maintenance.md#change-ip-addresses", from, f.Address, m.Name)}
		}
	case NoRoute:
		c.Remedy = []string{fmt.Sprintf("check the cable and the router of %s. On %[1]s: ip route", from)}
	}
	return c.Do(healthcode.NarrowDown)
}
