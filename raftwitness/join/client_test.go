package join

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kineshim/internal/pki"
	"kineshim/internal/record"
	"kineshim/raftwitness/member"
	"kineshim/raftwitness/transport"
)

// founder is a founder on loopback.
type founder struct {
	store       Store
	host        *Server
	credentials *pki.Credentials
	authority   *pki.Authority
	address     string
	data, wit   Token
}

func newFounder(t *testing.T) *founder {
	t.Helper()
	f := &founder{store: Store{Dir: t.TempDir()}}
	cluster := member.NewClusterID()
	self := member.Identity{ClusterID: cluster, Name: "a", ServerID: "a-1", Role: record.Data}
	var err error
	if f.authority, err = pki.NewAuthority(cluster, time.Now()); err != nil {
		t.Fatal(err)
	}
	e, err := self.Enrolment(f.authority, time.Hour)
	if err == nil {
		err = e.Certificates.Save(member.CertificatesDir(f.store.Dir))
	}
	if err == nil {
		f.credentials, err = self.LoadCredentials(f.store.Dir)
	}
	if err != nil {
		t.Fatal(err)
	}
	f.host = &Server{
		Store: f.store, Authority: f.authority, Lifetime: time.Hour, Secrets: []byte(`{"superuser":"s"}`), PostgresMajor: 15,
		Settings: func() (string, error) { return "vips: []\n", nil }, Log: slog.New(slog.DiscardHandler),
		VIPs: []netip.Addr{netip.MustParseAddr("192.0.2.50")},
	}
	f.listen(t, cluster)
	list := New(cluster, 500*time.Millisecond, member.Peer{
		Name: "a", ServerID: "a-1", Role: record.Data, Raft: f.address, Peer: "127.0.0.1:2",
		Postgres: "127.0.0.1:3",
	})
	now := time.Now()
	for role, token := range map[record.Role]*Token{record.Data: &f.data, record.Witness: &f.wit} {
		if *token, err = list.Invite(role, f.authority.Fingerprint(), time.Hour, now); err != nil {
			t.Fatal(err)
		}
	}
	if err := f.store.Save(list); err != nil {
		t.Fatal(err)
	}
	return f
}

func (f *founder) listen(t *testing.T, cluster string) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := transport.NewListener(ln, slog.New(slog.DiscardHandler))
	t.Cleanup(func() { l.Close() })
	l.Receive(cluster, Protocol, f.credentials.AnonymousServer(Protocol), f.host.Serve)
	f.address = ln.Addr().String()
}

// begins marks the cluster as created.
func (f *founder) begins() {
	f.host.Current = func(name string) (string, bool) {
		list, err := f.store.Load()
		if err != nil {
			return "", false
		}
		for _, p := range list.Peers() {
			if p.Name == name {
				return p.ServerID, true
			}
		}
		return "", false
	}
}

func (f *founder) visit(t *testing.T, token Token, name string) Client {
	t.Helper()
	return Client{
		Token: token, Dir: t.TempDir(), Request: Request{Name: name, Host: "host-" + name, PostgresMajor: 15},
		SetAddresses: func(q *Request, local net.IP) error {
			if !local.IsLoopback() {
				return errors.New("not from here")
			}
			q.Raft, q.Peer, q.Postgres = name+":1", name+":2", name+":3"
			return nil
		},
		Progress: t.Logf,
	}
}

func (v Client) join(t *testing.T) (member.Enrolment, Answer) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	e, a, err := v.Join(ctx)
	if err != nil {
		t.Fatal(err)
	}
	return e, a
}

func TestJoin_BothMachinesBecomeMembers(t *testing.T) {
	f := newFounder(t)
	b, w := f.visit(t, f.data, "b"), f.visit(t, f.wit, "w")
	impatient, cancel := context.WithCancel(t.Context())
	defer cancel()
	backstop := time.AfterFunc(20*time.Second, cancel)
	defer backstop.Stop()
	b.Progress = func(format string, args ...any) {
		if strings.Contains(fmt.Sprintf(format, args...), "until the witness has joined") {
			cancel()
		}
	}
	if _, _, err := b.Join(impatient); err == nil || !strings.Contains(err.Error(), "until the witness has joined") {
		t.Errorf("alone: %v", err)
	}
	if a, _, err := w.Check(t.Context()); err != nil || a.Founder != "a" {
		t.Errorf("check: %+v, %v", a, err)
	}
	f.begins()
	we, wa := w.join(t)
	if we.Identity.Role != record.Witness || len(we.Secrets) != 0 || we.Certificates.CAKey != "" || wa.Settings != "" {
		t.Errorf("the witness was given %+v, %q", we, wa.Settings)
	}
	be, ba := b.join(t)
	if be.Identity.Role != record.Data || string(be.Secrets) != `{"superuser":"s"}` || be.Certificates.CAKey == "" ||
		ba.Settings != "vips: []\n" {
		t.Errorf("the data node was given %+v, %q", be, ba.Settings)
	}
	if p, ok := we.Identity.PeerByName("b"); !ok || p.ServerID != be.Identity.ServerID || p.Raft != "b:1" ||
		p.Postgres != "b:3" {
		t.Errorf("the witness knows b as %+v", p)
	}
	// After an interruption, the same machine gets the same answer.
	if again, _ := b.join(t); again.Identity.ServerID != be.Identity.ServerID {
		t.Errorf("again: %s, before %s", again.Identity.ServerID, be.Identity.ServerID)
	}
	if err := b.Forget(); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(filepath.Join(b.Dir, joinStateFile)); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the key is still there: %v", err)
	}
}

func TestJoin_Refusals(t *testing.T) {
	f := newFounder(t)
	if _, _, err := f.visit(t, f.data, "b").Check(t.Context()); err != nil {
		t.Fatal(err)
	}
	other := newFounder(t)
	foreign := other.data
	foreign.Addresses = f.data.Addresses // the founder of another cluster is asked
	pinned := f.data
	pinned.Authority[0]++
	older := f.visit(t, f.data, "b")
	older.Request.PostgresMajor = 14
	nameless := f.visit(t, f.data, "B and more")
	atVIP := f.visit(t, f.data, "b")
	atVIP.SetAddresses = func(q *Request, _ net.IP) error {
		q.Raft, q.Peer, q.Postgres = "192.0.2.50:1", "192.0.2.50:2", "192.0.2.50:3"
		return nil
	}
	for name, c := range map[string]struct {
		v    Client
		want string
	}{
		"another cluster's":      {f.visit(t, foreign, "b"), "does not know cluster " + foreign.Cluster},
		"another authority":      {f.visit(t, pinned, "b"), errWrongCluster.Error()},
		"other major PostgreSQL": {older, "PostgreSQL 14, the first node has 15"},
		"no name":                {nameless, "not a valid name"},
		"at a virtual address":   {atVIP, "192.0.2.50 is a virtual address"},
	} {
		if _, _, err := c.v.Check(t.Context()); err == nil ||
			!strings.Contains(strings.ToLower(err.Error()), strings.ToLower(c.want)) {
			t.Errorf("%s: %v; want %q", name, err, c.want)
		}
	}
	if list, err := f.store.Load(); err != nil || len(list.Missing()) != 2 {
		t.Errorf("somebody was let in: %v, %v", list.Missing(), err)
	}
}

// The founder's answer must be what the token is for.
func TestAnswersThatDoNotMatchTheTokenAreRefused(t *testing.T) {
	f := newFounder(t)
	f.begins()
	w, joined := f.visit(t, f.wit, "w"), make(chan error)
	go func() {
		_, _, err := f.visit(t, f.data, "b").Join(t.Context())
		joined <- err
	}()
	good, _ := w.join(t)
	if err := <-joined; err != nil {
		t.Fatal(err)
	}
	if err := w.checkEnrollment(good); err != nil {
		t.Fatal(err)
	}
	other := string(newFounder(t).authority.PEM())
	for name, spoil := range map[string]func(*member.Enrolment){
		"another cluster":   func(e *member.Enrolment) { e.Identity.ClusterID = "../" + e.Identity.ClusterID },
		"another name":      func(e *member.Enrolment) { e.Identity.Name = "v" },
		"another role":      func(e *member.Enrolment) { e.Identity.Role = record.Data },
		"another authority": func(e *member.Enrolment) { e.Certificates.CA = other },
		"no authority":      func(e *member.Enrolment) { e.Certificates.CA = "" },
	} {
		bad := good
		spoil(&bad)
		if err := w.checkEnrollment(bad); !errors.Is(err, ErrRefused) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestJoin_ReplacedMemberDoesNotGetItsOldIdentity(t *testing.T) {
	f := newFounder(t)
	f.begins()
	w, joined := f.visit(t, f.wit, "w"), make(chan error)
	go func() {
		_, _, err := f.visit(t, f.data, "b").Join(t.Context())
		joined <- err
	}()
	w.join(t)
	if err := <-joined; err != nil {
		t.Fatal(err)
	}
	f.host.Current = func(string) (string, bool) { return "w-new", true }
	if _, _, err := w.Join(t.Context()); !errors.Is(err, ErrRefused) ||
		!strings.Contains(err.Error(), "shimctl witness replace") {
		t.Errorf("%v", err)
	}
}

func TestJoin_WaitsForTheFounder(t *testing.T) {
	f := newFounder(t)
	v := f.visit(t, f.data, "b")
	v.Token.Addresses = []string{"127.0.0.1:1"} // nobody listens there
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	if _, _, err := v.Join(ctx); err == nil || !strings.Contains(err.Error(), "does not answer") ||
		errors.Is(err, ErrRefused) {
		t.Errorf("%v", err)
	}
}

func TestClient_ExplainsServerThatAcceptsNoJoins(t *testing.T) {
	f := newFounder(t)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := transport.NewListener(ln, slog.New(slog.DiscardHandler))
	defer l.Close()
	for _, protocol := range []string{Protocol, ReplaceProtocol} {
		l.Receive(f.data.Cluster, protocol, f.credentials.AnonymousServer("another"), f.host.Serve)
	}

	for _, replaces := range []string{"", "b"} {
		token := f.data
		token.Addresses, token.Replaces = []string{ln.Addr().String()}, replaces

		_, _, err := f.visit(t, token, "b").Check(t.Context())
		if err == nil || errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), "accepts no joins") {
			t.Errorf("replacing %q: Check() = %v, want an explanation that allows a retry", replaces, err)
		}
	}
}
