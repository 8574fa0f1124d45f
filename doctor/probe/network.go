package probe

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"kineshim/internal/netio/mdns"
	"kineshim/internal/netio/mss"
	"kineshim/internal/pki"
	raftmember "kineshim/raftwitness/member"
	"kineshim/raftwitness/transport"
)

// Network connects to the other members.
type Network interface {
	// Dial opens a TCP connection.
	Dial(ctx context.Context, address string) (net.Conn, error)
	// Ask calls transport.Identify with this node's identity. It closes the connection.
	Ask(ctx context.Context, c net.Conn, e Caller) (transport.Answer, error)
	// ToWitness returns the network as kineshim uses it to reach the witness: with small segments.
	ToWitness() Network
}

// Caller is this node's identity, and the server ID that the peer should have.
type Caller struct {
	Credentials *pki.Credentials
	ID          raftmember.Identity
	To          string
}

// LocalNetwork connects from this machine.
type LocalNetwork struct{ dialer net.Dialer }

func (n LocalNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := n.dialer.DialContext(ctx, "tcp", address)
	return conn, mdns.Explain(err)
}

func (LocalNetwork) ToWitness() Network { return LocalNetwork{net.Dialer{Control: mss.Limit}} }

func (LocalNetwork) Ask(ctx context.Context, c net.Conn, a Caller) (transport.Answer, error) {
	return transport.Identify(ctx, c, a.Credentials, a.ID, a.To)
}

const (
	// largeFor is how long large packets may take to arrive. The kernel retransmits them several times
	// in that time.
	largeFor = 1500 * time.Millisecond
	// largeNames names of nameBytes produce a ClientHello that fills several packets on any link.
	largeNames, nameBytes = 60, 200
)

// LosesLarge sends a large ClientHello. Whichever program listens there, its kernel acknowledges
// what arrives. Large packets are lost if a part of the path only accepts smaller ones and doesn't
// report that, which happens with tunnels behind a firewall that drops ICMP.
func (n LocalNetwork) LosesLarge(ctx context.Context, address string) bool {
	ctx, cancel := context.WithTimeout(ctx, largeFor)
	defer cancel()
	c, err := n.Dial(ctx, address)
	if err != nil {
		return false
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(largeFor)) // ctx can't abort the handshake, because keepOpenConn's Close does nothing
	raw, err := c.(*net.TCPConn).SyscallConn()
	if err != nil {
		return false
	}
	var names []string
	for i := range largeNames {
		names = append(names, fmt.Sprintf("%03d%s", i, strings.Repeat("x", nameBytes-3)))
	}
	t := tls.Client(keepOpenConn{c}, &tls.Config{InsecureSkipVerify: true, NextProtos: names}) // the response isn't used
	_ = t.Handshake()                                                                          // the result doesn't matter
	lost := false
	_ = raw.Control(func(fd uintptr) {
		waiting, err := unix.IoctlGetInt(int(fd), unix.SIOCOUTQ) // unacknowledged bytes
		lost = err == nil && waiting > 0
	})
	return lost
}

// keepOpenConn stays open when TLS closes it, so that the kernel's state can be read.
type keepOpenConn struct{ net.Conn }

func (keepOpenConn) Close() error { return nil }
