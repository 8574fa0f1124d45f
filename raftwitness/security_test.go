package raftwitness

import (
	"maps"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"kineshim/internal/pki"
	"kineshim/raftwitness/incarnation"
	"kineshim/raftwitness/member"
	"kineshim/raftwitness/transport"
	"kineshim/raftwitness/votertest"
	"kineshim/raftwitness/votertest/scripted"
	"kineshim/testkit/testenv"
)

// secure gives the voters TLS. They must not have started.
func (c *testCluster) secure(a *pki.Authority) {
	c.t.Helper()
	for _, name := range votertest.Names {
		cfg := &c.nodes[name].cfg
		cfg.Credentials = votertest.Enrolled(c.t, a, c.ids[name], time.Hour)
	}
}

func TestVotersSpeakTLS(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, votertest.Promise)
	a := votertest.NewAuthority(t, c.ids["a"].ClusterID)
	c.secure(a)
	for _, name := range votertest.Names {
		c.start(name)
	}
	c.initialize()
	c.lead("a")
	c.agree()
	term := c.node("a").Term()
	c.stop("a")
	credentials := c.nodes["a"].cfg.Credentials
	if err := transport.Depart(votertest.Timeout(t, votertest.Patience), credentials, c.ids["a"],
		votertest.Peer(t, c.ids["a"], "w"), term); err != nil {
		t.Error(err)
	}
	c.takeover("b", time.Now())
	c.start("a")
	c.agree()

	// Callers without TLS, or with another's certificate, are refused.
	b := votertest.Peer(t, c.ids["a"], "b")
	for _, tc := range []struct {
		name        string
		credentials *pki.Credentials
		id          member.Identity
		want        string
	}{
		{"without TLS", nil, c.ids["a"], "TLS only"},
		{
			"the witness in a's name", votertest.Enrolled(t, a, c.ids["w"], time.Hour), c.ids["a"], "its certificate belongs to",
		},
		{"of another authority", votertest.Enrolled(t, votertest.NewAuthority(t, c.ids["a"].ClusterID), c.ids["a"],
			time.Hour), c.ids["a"], "not from this cluster's CA"},
	} {
		err := transport.Depart(votertest.Timeout(t, votertest.Patience), tc.credentials, tc.id, b, term)
		if err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: %v, want %q", tc.name, err, tc.want)
		}
	}
	// So is a voter that answers with another's certificate.
	ln := scripted.Listen(t, "false b")
	scripted.Group(t, c.ids["b"], ln, func(cfg *transport.Config) {
		cfg.TLS = votertest.Enrolled(t, a, c.ids["w"], time.Hour).Server(transport.AnyMember, transport.Protocol)
	})
	caller := transport.NewGroup(transport.Config{Identity: c.ids["a"], TLS: credentials.Server(transport.AnyMember)})
	conn, err := credentials.DialTLS(transport.DialTCP, transport.AnyMember, transport.Protocol)(ln.Addr().String(),
		votertest.Patience)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_, err = caller.Send(conn, b.ServerID, incarnation.Claim{}, transport.Ask{})
	if err == nil || !strings.Contains(err.Error(), "its certificate belongs to") {
		t.Errorf("a false b was believed: %v", err)
	}
}

// One data node is down, and the other one renews the witness's certificate without an
// interruption.
func TestAnyDataNodeRenewsACertificate(t *testing.T) {
	t.Parallel()
	const lifetime = 20 * time.Second
	c := newTestCluster(t, votertest.Promise)
	a := votertest.NewAuthority(t, c.ids["a"].ClusterID)
	c.secure(a)
	certified := make(chan pki.ID, 16)
	for _, name := range []string{"a", "b"} {
		c.nodes[name].cfg.Certify = func(id pki.ID, request []byte) ([]byte, error) {
			cert, err := a.SignRequest(request, id, time.Hour, time.Now())
			if err != nil {
				return nil, err
			}
			certified <- id
			return cert.Raw, nil
		}
	}
	w := votertest.Enrolled(t, a, c.ids["w"], lifetime)
	c.nodes["w"].cfg.Credentials = w
	c.start("a")
	c.start("w") // b is down
	c.initialize()
	before := w.Validity().NotAfter
	testenv.Until(t, "the witness's certificate is renewed", func() bool {
		return w.Validity().NotAfter.After(before)
	})
	if id := <-certified; id != c.ids["w"].Subject() {
		t.Errorf("certified %v", id)
	}
	testenv.Until(t, "the others know when it ends", func() bool {
		return c.node("a").Certificates()["w"] == w.Validity()
	})

	// Only voters get certificates, and only for themselves.
	stranger := c.ids["w"]
	stranger.ServerID = member.NewServerID("w")
	s := votertest.Enrolled(t, a, stranger, time.Hour)
	g := transport.NewGroup(transport.Config{Identity: stranger, TLS: s.Server(transport.AnyMember)})
	conn, err := s.DialTLS(transport.DialTCP, transport.AnyMember,
		transport.Protocol)(votertest.Peer(t, c.ids["w"], "a").Raft, votertest.Patience)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	key, err := pki.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	request, err := pki.Request(key)
	if err != nil {
		t.Fatal(err)
	}
	r, err := g.Send(conn, c.ids["a"].ServerID, incarnation.Claim{}, transport.RenewCertificate{Request: request})
	if err != nil || r.Error == "" || r.Certificate != nil {
		t.Errorf("a stranger's certificate was renewed: %+v, %v", r, err)
	}
	if _, err := c.node("w").send(votertest.Peer(t, c.ids["w"], "a").Member,
		transport.RenewCertificate{Request: []byte("rubbish")}); err == nil ||
		!strings.Contains(err.Error(), "certificate request") {
		t.Errorf("rubbish was answered: %v", err)
	}
}

// A copy of a data node's certificate, which may be one of an old CA, doesn't get its holder a new
// one.
func TestDataNodesGetNoCertificatesFromOthers(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, votertest.Promise)
	a := votertest.NewAuthority(t, c.ids["a"].ClusterID)
	c.secure(a)
	c.nodes["a"].cfg.Certify = certifyWith(a)
	for _, name := range votertest.Names {
		c.start(name)
	}
	c.leader()
	err := c.nodes["b"].cfg.Credentials.Renew(func(request []byte) ([]byte, error) {
		r, err := c.node("b").send(votertest.Peer(t, c.ids["b"], "a").Member, transport.RenewCertificate{Request: request})
		return r.Certificate, err
	})
	if err == nil || !strings.Contains(err.Error(), "its own certificate") {
		t.Errorf("%v", err)
	}
}

func certifyWith(a *pki.Authority) func(pki.ID, []byte) ([]byte, error) {
	return func(id pki.ID, request []byte) ([]byte, error) {
		cert, err := a.SignRequest(request, id, time.Hour, time.Now())
		if err != nil {
			return nil, err
		}
		return cert.Raw, nil
	}
}

// recorded are the connections that voters have opened.
type recorded struct {
	mu    sync.Mutex // guards conns
	conns map[*recordedConn]struct{}
}

type recordedConn struct {
	net.Conn
	by *recorded
}

func (r *recorded) dialer(dial func(string, time.Duration) (net.Conn, error)) func(string,
	time.Duration) (net.Conn, error) {
	return func(address string, timeout time.Duration) (net.Conn, error) {
		raw, err := dial(address, timeout)
		if err != nil {
			return nil, err
		}
		c := &recordedConn{raw, r}
		r.mu.Lock()
		defer r.mu.Unlock()
		r.conns[c] = struct{}{}
		return c, nil
	}
}

func (c *recordedConn) Close() error {
	c.by.mu.Lock()
	delete(c.by.conns, c)
	c.by.mu.Unlock()
	return c.Conn.Close()
}

// open returns the connections that are open.
func (r *recorded) open() map[*recordedConn]struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.conns)
}

// newRenewingCluster returns voters that haven't started. Their certificates are from the old CA,
// and the data nodes issue new ones from the next.
func newRenewingCluster(t *testing.T) (c *testCluster, old, next *pki.Authority) {
	t.Helper()
	c = newTestCluster(t, 2*time.Second) // so that a busy machine doesn't cause an election
	old = votertest.NewAuthority(t, c.ids["a"].ClusterID)
	next, err := old.Successor(c.ids["a"].ClusterID, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	c.secure(old)
	for _, name := range []string{"a", "b"} {
		c.nodes[name].cfg.Certify = certifyWith(next)
	}
	return c, old, next
}

// A voter that connected with a certificate from the old CA, copied or not, has to reconnect when
// the renewal finishes. The leader keeps its lease.
func TestCARenewal_ClosesOldConnections(t *testing.T) {
	t.Parallel()
	c, _, next := newRenewingCluster(t)
	all := &recorded{conns: map[*recordedConn]struct{}{}}
	for _, name := range votertest.Names {
		cfg := &c.nodes[name].cfg
		cfg.Dial = all.dialer(cfg.Dial)
		c.start(name)
	}
	c.initialize()
	before, term := all.open(), c.node(c.leader()).Term()

	credentials := func(name string) *pki.Credentials { return c.nodes[name].cfg.Credentials }
	for _, name := range votertest.Names {
		if err := credentials(name).Trust(next.DER()); err != nil {
			t.Fatal(err)
		}
		c.node(name).Renewer().CheckCertificates()
	}
	for _, name := range []string{"a", "b"} {
		id := c.ids[name].Subject()
		if err := credentials(name).Renew(func(request []byte) ([]byte,
			error) {
			return certifyWith(next)(id, request)
		}); err != nil {
			t.Fatal(err)
		}
		c.node(name).Renewer().CheckCertificates()
	}
	for _, name := range []string{"a", "b"} {
		renewer := c.node(name).Renewer()
		testenv.Until(t, name+" knows everybody's new certificate", func() bool { return renewer.Behind() == "" })
		if err := credentials(name).TrustNewestOnly(); err != nil {
			t.Fatal(err)
		}
		c.node(name).Renewer().CheckCertificates()
	}
	testenv.Until(t, "all connections from before are closed", func() bool {
		for conn := range all.open() {
			if _, ok := before[conn]; ok {
				return false
			}
		}
		return !credentials("w").Renewing()
	})
	c.agree()
	if now := c.node(c.leader()).Term(); now != term {
		t.Errorf("the leadership of term %d was lost: it is term %d", term, now)
	}
}

// A call that began before a renewal can arrive after the one that shows the new certificate.
// Followers don't talk to each other, so nothing else would show it again.
func TestCARenewal_NotBlockedByLateCallWithOldCertificate(t *testing.T) {
	t.Parallel()
	c, old, next := newRenewingCluster(t)
	for _, name := range votertest.Names {
		c.start(name)
	}
	c.initialize()
	follower := other(c.leader())
	// The data nodes keep their old certificates, so that the renewal doesn't end.
	for _, name := range votertest.Names {
		if err := c.nodes[name].cfg.Credentials.Trust(next.DER()); err != nil {
			t.Fatal(err)
		}
		c.node(name).Renewer().CheckCertificates()
	}
	knowsNew := func() bool {
		shown := c.node(follower).group.Certificate(c.ids["w"].ServerID)
		return shown != nil && c.nodes[follower].cfg.Credentials.IsNewest(shown)
	}
	testenv.Until(t, "the follower knows the witness's new certificate", knowsNew)

	before := votertest.Enrolled(t, old, c.ids["w"], time.Hour)
	to := votertest.Peer(t, c.ids["w"], follower)
	late := transport.NewGroup(transport.Config{Identity: c.ids["w"], TLS: before.Server(transport.AnyMember)})
	dial := before.DialTLS(transport.DialTCP, transport.AnyMember, transport.Protocol)
	for range 4 { // more than once, because a new cluster's introductions would hide the fault
		conn, err := dial(to.Raft, votertest.Patience)
		if err != nil {
			t.Fatal(err)
		}
		_, err = late.Send(conn, to.ServerID, incarnation.Claim{}, transport.Ask{})
		conn.Close()
		if err != nil {
			t.Fatal(err)
		}
		testenv.Until(t, "the follower knows it after the late call", knowsNew)
	}
}
