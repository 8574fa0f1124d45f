package transport

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net"

	"kineshim/internal/pki"
	"kineshim/raftwitness/incarnation"
)

// maxAccepted limits the accepted connections of one group. A voter opens about five to another.
const maxAccepted = 64

// errLevelRaised: the level of the cluster record was raised between a hello and the use of its
// connection.
var errLevelRaised = errors.New("the cluster record has reached a level that the other voter doesn't understand")

// conn is a connection for Raft, which the group can close.
type conn struct {
	net.Conn
	group *Group
	// among is the group's set that contains the connection.
	among map[*conn]struct{}
	// server is at the other end, and level is the newest level of the cluster record that it
	// understands.
	server string
	level  uint32
}

func (c *conn) Close() error {
	c.group.mu.Lock()
	delete(c.among, c)
	c.group.mu.Unlock()
	return c.Conn.Close()
}

// take queues an accepted connection for Accept.
func (g *Group) take(c net.Conn, from string, level uint32) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed || g.isolated {
		return net.ErrClosed
	}
	if level < g.level {
		return errLevelRaised
	}
	if len(g.accepted) >= maxAccepted {
		return fmt.Errorf("%d connections are open", maxAccepted)
	}
	gc := &conn{c, g, g.accepted, from, level}
	select {
	case g.conns <- gc:
		g.accepted[gc] = struct{}{}
		return nil
	default:
		return errors.New("too many connections are waiting")
	}
}

// keep tracks a connection that this voter has opened, or closes it if it may not be used anymore.
func (g *Group) keep(c net.Conn, to string, level uint32) (net.Conn, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed {
		c.Close()
		return nil, net.ErrClosed
	}
	if g.isolated {
		c.Close()
		return nil, incarnation.ErrVoid
	}
	if level < g.level {
		c.Close()
		return nil, errLevelRaised
	}
	d := &conn{c, g, g.dialled, to, level}
	g.dialled[d] = struct{}{}
	return d, nil
}

// closeMatching closes the connections in the set for which is returns true. g.mu is held.
func closeMatching(among map[*conn]struct{}, is func(*conn) bool) {
	for c := range among {
		if is(c) {
			c.Conn.Close()
			delete(among, c)
		}
	}
}

// closeAll is closeMatching for the connections of both directions.
func (g *Group) closeAll(is func(*conn) bool) {
	closeMatching(g.accepted, is)
	closeMatching(g.dialled, is)
}

// Disconnect closes all connections with the server. They are from a previous run, which may still
// be alive if the current one is an undetected copy. Whichever calls next has to send a hello
// again.
func (g *Group) Disconnect(server string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.closeAll(func(c *conn) bool { return c.server == server })
}

// DisconnectUnless closes the connections with one voter that were established with a certificate
// that isn't trusted anymore. It reports whether there were any. Repeated calls reach the others,
// so that a leader never loses both voters at once.
func (g *Group) DisconnectUnless(trusted func(*x509.Certificate) bool) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	server := ""
	g.closeAll(func(c *conn) bool {
		tc, secure := c.Conn.(*pki.Conn)
		if !secure || server != "" && c.server != server || trusted(tc.ConnectionState().PeerCertificates[0]) {
			return false
		}
		server = c.server
		return true
	})
	return server != ""
}

// DisconnectCallers closes the connections that these servers have opened.
func (g *Group) DisconnectCallers(these func(server string) bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	closeMatching(g.accepted, func(c *conn) bool { return these(c.server) })
}

// Isolate closes all connections, and prevents new ones, permanently: this voter is void.
func (g *Group) Isolate() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.isolated = true
	g.closeAll(func(*conn) bool { return true })
}

// RequireLevel closes the connections with voters that don't understand the level of the cluster
// record, and prevents new ones.
func (g *Group) RequireLevel(level uint32) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.level = level
	g.closeAll(func(c *conn) bool { return c.level < level })
}

// RequiredLevel is the level that the other voters must understand.
func (g *Group) RequiredLevel() uint32 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.level
}

// Connected reports whether the server has connections to this voter, and this voter to the server.
func (g *Group) Connected(server string) (accepted, dialled bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for c := range g.accepted {
		accepted = accepted || c.server == server
	}
	for c := range g.dialled {
		dialled = dialled || c.server == server
	}
	return accepted, dialled
}
