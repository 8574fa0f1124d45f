package transport

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"kineshim/internal/pki"
	"kineshim/internal/record"
	"kineshim/raftwitness/incarnation"
	"kineshim/raftwitness/member"

	"github.com/hashicorp/raft"
)

// Verifier decides with which servers a voter exchanges messages. It must be safe for concurrent
// use.
type Verifier interface {
	// Claim is what this voter reports about itself. rival is that of Ask, or empty.
	Claim(rival string) incarnation.Claim
	// Admit returns nil if this voter may act on the message. If the caller is refused permanently,
	// the error is an *incarnation.Refusal.
	Admit(Call) error
	// MayCall returns nil if this voter may call others.
	MayCall() error
	// Answered checks the reply of the server that was called. It returns nil if the connection may
	// be used.
	Answered(server string, r Reply) error
	// Refused is called when the called server refuses this voter.
	Refused(server string, r Reply)
}

// Config configures a Group.
type Config struct {
	Identity member.Identity
	Listener *Listener
	// Dial connects to an address. With TLS, it does the handshake too.
	Dial func(address string, timeout time.Duration) (net.Conn, error)
	// Address returns where the server listens; false if it isn't a voter.
	Address func(serverID string) (string, bool)
	// Astray, if not nil, is called when another server of the cluster answers at the address.
	Astray func(serverID, address string)
	// AnswersVoid, if not nil, is called when the server answers at the address from remote, but is void.
	AnswersVoid func(address string, remote net.Addr)
	// Excluded, if not nil, reports whether the claim of a verified server is no longer acceptable. It
	// must not call the group.
	Excluded func(serverID string, c incarnation.Claim) bool
	// TLS is for callers; nil: the cluster has none, which is for tests.
	TLS *tls.Config
	// Verifier, if nil, admits the voters of the identity.
	Verifier Verifier
	// Certify issues certificates; nil on a witness.
	Certify func(id pki.ID, request []byte) ([]byte, error)
	// Trust adds a CA to those that this voter trusts.
	Trust func(authority []byte) error
	// Alarms answers AskAlarms, as JSON; nil: there is no answer.
	Alarms func() []byte
	// Report returns the health report or the journal for a caller; nil: it gets none.
	Report func(caller string, query AskAlarms) []byte
	// Settings answers the request of an ExchangeSettings by a data node; nil: there is no answer.
	Settings func(caller string, request []byte) []byte
	// Health answers a Probe by the given server; nil: there is no answer.
	Health func(caller string) Health
	// PingPeer answers that message by the given server; nil: there is no answer.
	PingPeer func(caller string) Sighting
}

// Group is one voter's share of the port, and its connections with the other voters of its cluster.
// It is the raft.StreamLayer of that voter. Raft's addresses are server IDs, resolved at each dial,
// so that a voter may move to another address.
type Group struct {
	cfg   Config
	id    member.Identity
	conns chan net.Conn
	done  chan struct{}
	// departures delivers departure notices to the voter.
	departures chan Departure

	mu     sync.Mutex // guards the fields below
	closed bool
	// accepted has the connections that other voters have opened, including those that still wait
	// in conns. dialled has the connections that this voter has opened. linked has those that carry
	// links, at most one for each server.
	accepted, dialled, linked map[*conn]struct{}
	// isolated: this voter opens and accepts no more connections.
	isolated bool
	// level is the level of the cluster record that the other voters must understand.
	level uint32
	// shown has the newest certificate of each server.
	shown map[string]*x509.Certificate
}

// acceptBacklog limits the connections that wait for Accept. Further ones are closed.
const acceptBacklog = 16

// NewGroup returns a Group. It accepts no connections before Register.
func NewGroup(cfg Config) *Group {
	return &Group{
		cfg: cfg, id: cfg.Identity, conns: make(chan net.Conn, acceptBacklog), done: make(chan struct{}),
		departures: make(chan Departure), linked: map[*conn]struct{}{},
		accepted: map[*conn]struct{}{}, dialled: map[*conn]struct{}{}, shown: map[string]*x509.Certificate{},
	}
}

// Register makes the listener route the cluster's connections to the group.
func (g *Group) Register() error {
	l := g.cfg.Listener
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, ok := l.groups[g.id.ClusterID]; ok {
		return fmt.Errorf("cluster %s is already served on this port", g.id.ClusterID)
	}
	l.groups[g.id.ClusterID] = g
	return nil
}

// Departures delivers the notices from other voters or their deathwatches.
func (g *Group) Departures() <-chan Departure { return g.departures }

// Accept returns the next connection for Raft.
func (g *Group) Accept() (net.Conn, error) {
	select {
	case c := <-g.conns:
		return c, nil
	case <-g.done:
		return nil, net.ErrClosed
	}
}

// Addr is this voter's server ID.
func (g *Group) Addr() net.Addr { return serverAddr(g.id.ServerID) }

type serverAddr string

func (serverAddr) Network() string  { return "raft" }
func (a serverAddr) String() string { return string(a) }

// Close unregisters the group and closes its connections. hashicorp/raft leaves both the accepted
// and the pooled ones open.
func (g *Group) Close() error {
	if l := g.cfg.Listener; l != nil {
		l.mu.Lock()
		if l.groups[g.id.ClusterID] == g { // not if it could not be registered
			delete(l.groups, g.id.ClusterID)
			l.changed = time.Now()
		}
		l.mu.Unlock()
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed {
		return nil
	}
	g.closed = true
	close(g.done)
	g.closeAll(func(*conn) bool { return true })
	return nil
}

// Dial opens a connection for Raft. A data node doesn't use its link for that, so that heartbeats and
// votes never wait behind other traffic.
func (g *Group) Dial(server raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	address, ok := g.cfg.Address(string(server))
	if !ok {
		return nil, fmt.Errorf("dial %q: not a voter of this cluster", server)
	}
	timeout = min(timeout, helloTimeout) // the listener waits no longer

	onSiteWitness := g.id.Role == record.Witness && !g.id.Self().Remote()
	if onSiteWitness && g.Link(string(server)) != nil {
		if c, err := g.connect(PreferLink, string(server), address, min(timeout, OnSiteLinkTimeout)); err == nil {
			return c, nil
		}
	}
	return g.connect(Direct, string(server), address, timeout)
}

func (g *Group) connect(route Route, server, address string, timeout time.Duration) (net.Conn, error) {
	c, err := g.open(route, server, address, timeout)
	if err != nil {
		return nil, err
	}

	c.SetDeadline(time.Now().Add(timeout))
	r, err := g.call(c, server, address, Connect{})
	if err != nil {
		c.Close()
		return nil, err
	}

	c.SetDeadline(time.Time{})
	return g.keep(c, server, r.Claim)
}

// Call sends the message, which isn't Connect, to the server at the address, and returns its
// verified reply.
func (g *Group) Call(route Route, server, address string, timeout time.Duration, m Message) (Reply, error) {
	c, err := g.open(route, server, address, timeout)
	if err != nil {
		return Reply{}, err
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(helloTimeout))
	return g.call(c, server, address, m)
}

// call sends the message and verifies the reply.
func (g *Group) call(c net.Conn, server, address string, m Message) (Reply, error) {
	v := g.cfg.Verifier
	var claim incarnation.Claim
	if v != nil {
		if err := v.MayCall(); err != nil {
			return Reply{}, err
		}
		claim = v.Claim("")
	}
	r, err := g.Send(c, server, claim, m)
	if r.Server != "" && r.Server != server && g.cfg.Astray != nil {
		g.cfg.Astray(server, address)
	}
	if r.Server == server && r.Claim.Void && g.cfg.AnswersVoid != nil {
		g.cfg.AnswersVoid(address, c.RemoteAddr())
	}
	if err == nil && r.Error != "" {
		err = fmt.Errorf("%s at %s refuses: %s", server, address, r.Error)
		if v != nil && r.Server == server {
			v.Refused(server, r)
		}
	}
	// A replaced voter may still answer at the address. Its claim says nothing about its successor.
	if v != nil && (err == nil && r.Server == server || r.Breach != "") {
		err = errors.Join(err, v.Answered(server, r))
	}
	if err == nil && r.Server == server {
		g.endOutdatedLink(c, server)
	}
	return r, err
}

// Send sends the message and returns the reply. If the reply names a server, it is from that
// server, but neither side has verified the other's claim.
func (g *Group) Send(c net.Conn, to string, claim incarnation.Claim, m Message) (Reply, error) {
	h := hello{Cluster: g.id.ClusterID, From: g.id.ServerID, To: to, Promise: g.id.Promise, Claim: claim}
	m.put(&h)
	var r Reply
	err := writeFrame(c, h.fitted())
	if err == nil {
		err = readFrame(c, &r)
	}
	if err == nil && r.Server != "" {
		r.Role, err = g.authenticate(c, r.Server)
	}
	if err == nil && r.HasReport && (h.Report || h.Journal) {
		r.Report, err = readPayload(c, maxReport, reportTimeout)
	}
	if err != nil {
		return Reply{}, err
	}
	return r, nil
}

// check returns nil if this voter may act on the call.
func (g *Group) check(c Call) error {
	if g.cfg.Verifier != nil {
		return g.cfg.Verifier.Admit(c)
	}
	if err := SameCluster(c, g.id); err != nil {
		return err
	}
	for _, p := range g.id.Peers {
		if p.ServerID == c.From {
			return nil
		}
	}
	return fmt.Errorf("%q is not a voter of this cluster", c.From)
}

// SameCluster checks that the caller means this incarnation of the voter, and has its heartbeat
// timeout.
func SameCluster(c Call, id member.Identity) error {
	if c.To != id.ServerID {
		return fmt.Errorf("expected %q, but this is %q: one of the two was re-enrolled", c.To, id.ServerID)
	}
	if c.Promise != id.Promise {
		return fmt.Errorf("the caller's heartbeat timeout is %v, but this voter's is %v: they must be equal",
			c.Promise, id.Promise)
	}
	return nil
}

// act executes an admitted message and returns the reply fields that belong to it.
func (g *Group) act(c net.Conn, call Call) (r Reply, err error) {
	peer, secure := tlsOf(c)
	switch m := call.Message.(type) {
	case Ask:
		r.Clock = time.Now().UTC()
	case AskAlarms:
		if g.cfg.Alarms != nil {
			r.Alarms = g.cfg.Alarms()
		}
		if (m.Report || m.Journal) && g.cfg.Report != nil {
			r.Report = g.cfg.Report(call.From, m)
			r.HasReport = r.Report != nil
		}
	case Introduce:
		g.endOutdatedLink(c, call.From)
	case OpenLink:
		r.Link, err = true, g.admitLink(c, call.Role)
	case Probe:
		g.endOutdatedLink(c, call.From)
		if g.cfg.Health != nil {
			r.Health = g.cfg.Health(call.From)
		}
	case PingPeer:
		if g.cfg.PingPeer != nil {
			r.Peer = g.cfg.PingPeer(call.From)
		}
	case ExchangeSettings:
		r.Settings, err = g.admitSettings(call.Role)
	case Departed:
		r.Departed, err = m.Term, g.depart(call.From, m.Term)
	case RenewCertificate:
		if secure {
			r.Certificate, err = g.certify(peer.Peer, m.Request)
		}
	case TrustAuthority:
		if secure {
			r.Trusts, err = true, g.trust(peer.Peer, m.Authority)
		}
	}
	return r, err
}

// reply completes the reply. g is nil if the caller is to learn nothing about the cluster.
func (g *Group) reply(c Call, r Reply, err error) Reply {
	if err != nil {
		why := err.Error()
		r = Reply{Error: why[:min(len(why), maxError)]}
		if refused := (*incarnation.Refusal)(nil); errors.As(err, &refused) {
			r.Breach, r.Proof = refused.Breach, refused.Proof
		}
	}
	if g == nil {
		return r
	}
	r.Server = g.id.ServerID
	if _, short := c.Message.(AskAlarms); g.cfg.Verifier != nil && !short {
		ask, _ := c.Message.(Ask)
		r.Claim = g.cfg.Verifier.Claim(ask.Rival)
	}
	return r.fitted()
}

// certify is for witnesses. Data nodes have the CA's key, so a caller that requests a data node's
// certificate must hold a stolen or copied one.
func (g *Group) certify(id pki.ID, request []byte) ([]byte, error) {
	switch {
	case g.cfg.Certify == nil:
		return nil, errors.New("this voter cannot renew certificates: ask a data node")
	case id.Role == pki.Data:
		return nil, errors.New("a data node renews its own certificate")
	}
	return g.cfg.Certify(id, request)
}

// trust is for data nodes only, because only they issue certificates.
func (g *Group) trust(caller pki.ID, authority []byte) error {
	if caller.Role != pki.Data {
		return errors.New("only a data node can change the cluster's CA")
	}
	return g.cfg.Trust(authority)
}

// Certificate is the certificate that the server presented last, or nil.
func (g *Group) Certificate(server string) *x509.Certificate {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.shown[server]
}
