package transport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"kineshim/internal/pki"
	"kineshim/internal/record"
	"kineshim/raftwitness/incarnation"
	"kineshim/raftwitness/transport/link"
)

// Route says how a call reaches another voter. A remote witness always uses the link.
type Route int

const (
	// Direct opens a new connection.
	Direct Route = iota
	// PreferLink opens a stream on the link, or a new connection if there is no link.
	PreferLink
)

// OnSiteLinkTimeout is how long an urgent call waits for a link, which may be half-open, if a new
// connection is possible too.
const OnSiteLinkTimeout = 250 * time.Millisecond

// ErrNoLink means that a data node and the witness have no link.
var ErrNoLink = errors.New("the server has no link to the witness")

// open opens a connection to the server, on which a hello must follow.
func (g *Group) open(route Route, server, address string, timeout time.Duration) (net.Conn, error) {
	if g.id.Self().Remote() {
		return g.Stream(server)
	}

	if route == PreferLink {
		if stream, err := g.Stream(server); err == nil {
			return stream, nil
		}
	}
	return g.cfg.Dial(address, timeout)
}

// Stream opens a stream on the link with the server, on which a hello must follow.
func (g *Group) Stream(server string) (net.Conn, error) {
	l := g.Link(server)
	if l == nil {
		return nil, ErrNoLink
	}

	stream, err := l.Open()
	if err != nil {
		return nil, err
	}
	return stream, nil
}

// Link returns the current link with the server, or nil.
func (g *Group) Link(server string) *link.Link {
	g.mu.Lock()
	defer g.mu.Unlock()

	for c := range g.linked {
		if c.server == server {
			return c.link
		}
	}
	return nil
}

// DialLink opens a link to the witness. The caller must then call serve, which returns when the link
// ends or ctx is done.
func (g *Group) DialLink(ctx context.Context, server, address string) (serve func() error, err error) {
	c, err := g.cfg.Dial(address, helloTimeout)
	if err != nil {
		return nil, err
	}

	c.SetDeadline(time.Now().Add(helloTimeout))
	r, err := g.call(c, server, address, OpenLink{})
	if err == nil && r.Server != server {
		err = fmt.Errorf("expected %s at %s, but %q answers", server, address, r.Server)
	}
	if err != nil {
		c.Close()
		return nil, err
	}

	return func() error {
		hangUp := func() { c.Close() }
		defer context.AfterFunc(ctx, hangUp)()
		if certificate := certificateOf(c); certificate != nil {
			defer time.AfterFunc(time.Until(certificate.NotAfter), hangUp).Stop()
		}
		return g.serveLink(c, server, r.Claim)
	}, nil
}

// admitLink accepts only a data node's own connection to the witness.
func (g *Group) admitLink(c net.Conn, caller pki.Role) error {
	_, nested := c.(*link.Stream)
	if nested || caller != pki.Data || g.id.Role != record.Witness {
		return errors.New("only a data node's connection to the witness can become a link")
	}
	return nil
}

// serveLink answers the server's calls over the connection until that ends, and closes it. Each
// stream begins with a hello, and is admitted like a new connection.
func (g *Group) serveLink(c net.Conn, server string, claim incarnation.Claim) error {
	tracked, err := g.startLink(c, server, claim)
	if err != nil {
		c.Close()
		return err
	}

	answer := func(stream *link.Stream) {
		stream.SetDeadline(time.Now().Add(helloTimeout))
		if err := g.cfg.Listener.answer(stream); err != nil {
			g.cfg.Listener.refuse(stream, err)
		}
	}
	return tracked.link.Serve(answer, func() { tracked.Close() })
}

// startLink replaces the server's link. The old one is half-open, since its owner has dialed again:
// a copy of a server that still answers there isn't admitted.
func (g *Group) startLink(c net.Conn, server string, claim incarnation.Claim) (*conn, error) {
	g.mu.Lock()
	defer g.mu.Unlock()

	if err := g.mayUse(server, claim); err != nil {
		return nil, err
	}
	l, err := link.New(c, g.id.Role == record.Data)
	if err != nil {
		return nil, err
	}

	closeMatching(g.linked, func(old *conn) bool { return old.server == server })
	tracked := g.newConn(c, g.linked, server, claim.UnderstoodLevel())
	tracked.link = l
	g.linked[tracked] = struct{}{}
	return tracked, nil
}

// endOutdatedLink closes the server's link if c shows that it has renewed its certificate since. The
// server must have been verified, or a copy could disconnect its original.
func (g *Group) endOutdatedLink(c net.Conn, server string) {
	if _, direct := c.(*pki.Conn); !direct {
		return
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	closeMatching(g.linked, func(old *conn) bool {
		return old.server == server && !certificateOf(old.Conn).Equal(certificateOf(c))
	})
}
