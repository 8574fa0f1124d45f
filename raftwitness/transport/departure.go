package transport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"kineshim/internal/netio/mss"
	"kineshim/internal/pki"
	"kineshim/raftwitness/incarnation"
	"kineshim/raftwitness/member"
)

// Departure is the notice that a server's process has exited, and that it led in no term after
// Term.
type Departure struct {
	Server string
	Term   uint64
	// Known is closed once the voter has processed the notice.
	Known chan struct{}
}

// errDepartUnsupported: the voter runs a version that doesn't know departures.
var errDepartUnsupported = errors.New("this voter's version doesn't act on departures")

// Depart notifies the voter named by to that the process of the identity's server has exited, and
// that it led in no term beyond the given one. The caller must have proof that every thread of the
// process is gone. A refused or reset connection is no proof, and neither is silence. When Depart
// returns nil, the voter has processed the notice. The call may be repeated, and may be late.
//
// The credentials are those of the server that has exited. ctx limits the whole call.
func Depart(ctx context.Context, credentials *pki.Credentials, id member.Identity, to member.Peer, term uint64) error {
	dial := func(address string, timeout time.Duration) (net.Conn, error) {
		return (&net.Dialer{Timeout: timeout, Control: mss.Limit}).Dial("tcp", address)
	}

	cfg := Config{Identity: id, Dial: dial}
	if credentials != nil {
		cfg.TLS, cfg.Dial = credentials.Server(AnyMember, Protocol), credentials.DialTLS(dial, AnyMember, Protocol)
	}
	return NewGroup(cfg).Depart(ctx, to, term)
}

// Depart is the function Depart, for the group's own server.
func (g *Group) Depart(ctx context.Context, to member.Peer, term uint64) error {
	if term == 0 {
		return errors.New("depart: no term")
	}
	deadline := time.Now().Add(helloTimeout)
	if d, ok := ctx.Deadline(); ok && d.Before(deadline) {
		deadline = d
	}

	c, err := g.cfg.Dial(to.Raft, max(time.Millisecond, time.Until(deadline)))
	if err != nil {
		return fmt.Errorf("notify %s of the departure: %w", to.Name, err)
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	c.SetDeadline(deadline)

	if tc, secure := tlsOf(c); secure { // it may have been re-enrolled since the identity was read
		to.ServerID = tc.Peer.Server
	}
	r, err := g.Send(c, to.ServerID, incarnation.Claim{}, Departed{term})
	switch {
	case err != nil:
	case r.Error != "":
		err = errors.New(r.Error)
	case r.Departed != term:
		err = errDepartUnsupported
	}
	if err != nil {
		return fmt.Errorf("notify %s of the departure: %w", to.Name, err)
	}
	return nil
}

// depart passes the notice to the voter and waits until it is processed.
func (g *Group) depart(server string, term uint64) error {
	if server == g.id.ServerID {
		return errors.New("this server has not departed: it is still running")
	}
	d := Departure{server, term, make(chan struct{})}
	t := time.NewTimer(helloTimeout)
	defer t.Stop()
	departures := g.departures
	for {
		select {
		case departures <- d:
			departures = nil
		case <-d.Known:
			return nil
		case <-g.done:
			return net.ErrClosed
		case <-t.C:
			return errors.New("this voter is too busy")
		}
	}
}
