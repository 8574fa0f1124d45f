package transport

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"kineshim/raftwitness/incarnation"
	"kineshim/raftwitness/transport/link"
)

// maxAccepted limits the accepted connections of one group. A voter opens about five to another.
const maxAccepted = 64

// errLevelRaised: the level of the cluster record was raised between a hello and the use of its
// connection.
var errLevelRaised = errors.New("the cluster record has reached a level that the other voter doesn't understand")

// errExcluded: the other voter was excluded between a hello and the use of its connection.
var errExcluded = errors.New("the other voter has just been excluded")

// conn is a connection for Raft or a link, which the group can close.
type conn struct {
	net.Conn
	group *Group
	// among is the group's set that contains the connection.
	among map[*conn]struct{}
	// server is at the other end, and level is the newest level of the cluster record that it
	// understands.
	server string
	level  uint32
	// link is what the connection carries; nil if it is for Raft.
	link *link.Link
	// lastRead is when something last arrived for Raft, as the time since opened.
	opened   time.Time
	lastRead atomic.Int64
}

func (g *Group) newConn(c net.Conn, among map[*conn]struct{}, server string, level uint32) *conn {
	return &conn{Conn: c, group: g, among: among, server: server, level: level, opened: time.Now()}
}

func (c *conn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 {
		c.lastRead.Store(int64(time.Since(c.opened)))
	}
	return n, err
}

func (c *conn) idleFor() time.Duration {
	return time.Since(c.opened) - time.Duration(c.lastRead.Load())
}

func (c *conn) Close() error {
	c.group.mu.Lock()
	delete(c.among, c)
	c.group.mu.Unlock()
	return c.Conn.Close()
}

// take queues an accepted connection for Accept.
func (g *Group) take(c net.Conn, from string, claim incarnation.Claim) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if err := g.mayUse(from, claim); err != nil {
		return err
	}
	if len(g.accepted) >= maxAccepted {
		return fmt.Errorf("%d connections are open", maxAccepted)
	}
	gc := g.newConn(c, g.accepted, from, claim.UnderstoodLevel())
	select {
	case g.conns <- gc:
		g.accepted[gc] = struct{}{}
		return nil
	default:
		return errors.New("too many connections are waiting")
	}
}

// keep tracks a connection that this voter has opened, or closes it if it may not be used anymore.
func (g *Group) keep(c net.Conn, to string, claim incarnation.Claim) (net.Conn, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if err := g.mayUse(to, claim); err != nil {
		c.Close()
		return nil, err
	}
	d := g.newConn(c, g.dialled, to, claim.UnderstoodLevel())
	g.dialled[d] = struct{}{}
	return d, nil
}

// mayUse returns nil if a new connection with the server may be used. g.mu is held, so whatever
// excludes the server afterwards finds the connection.
func (g *Group) mayUse(server string, claim incarnation.Claim) error {
	switch {
	case g.closed:
		return net.ErrClosed
	case g.isolated:
		return incarnation.ErrVoid
	case claim.UnderstoodLevel() < g.level:
		return errLevelRaised
	case g.cfg.Excluded != nil && g.cfg.Excluded(server, claim):
		return errExcluded
	}
	return nil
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

// closeAll is closeMatching for the connections of both directions, and the links.
func (g *Group) closeAll(is func(*conn) bool) {
	closeMatching(g.accepted, is)
	closeMatching(g.dialled, is)
	closeMatching(g.linked, is)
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
		certificate := certificateOf(c.Conn)
		ofAnother := server != "" && c.server != server
		if certificate == nil || ofAnother || trusted(certificate) {
			return false
		}
		server = c.server
		return true
	})
	return server != ""
}

// DisconnectCallers closes the connections over which these servers can call.
func (g *Group) DisconnectCallers(these func(server string) bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	closeMatching(g.accepted, func(c *conn) bool { return these(c.server) })
	closeMatching(g.linked, func(c *conn) bool { return these(c.server) })
}

// idleAfter spans several heartbeats, and is less than it takes to detect a silent link.
const idleAfter = 2 * time.Second

// DisconnectIdle closes the idle connections in Raft's pool for the server. A router that has dropped
// the link has probably dropped those too, and a vote request would time out on them. Connections
// whose heartbeats are answered stay open, because the lease may depend on them.
func (g *Group) DisconnectIdle(server string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	closeMatching(g.dialled, func(c *conn) bool { return c.server == server && c.idleFor() > idleAfter })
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
