package join

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/internal/config"
	"kineshim/internal/pki"
	"kineshim/internal/record"
	"kineshim/raftwitness/member"
)

// replacing is a cluster whose primary a has issued a token for b.
type replacing struct {
	t       *testing.T
	dir     string
	token   Token
	now     time.Time
	members []member.Peer
	joined  string
	// lostReply makes Replace succeed, but report an error.
	lostReply          bool
	replaced, renewals int
}

func dataNodeAt(name, host string) member.Peer {
	return member.Peer{Name: name, Role: record.Data, ServerID: name + "-1",
		Raft: host + ":1", Peer: host + ":2", Postgres: host + ":3"}
}

func newReplacing(t *testing.T, terms Terms) *replacing {
	c := &replacing{t: t, dir: t.TempDir(), now: time.Now(),
		members: []member.Peer{dataNodeAt("a", "192.0.2.1"), dataNodeAt("b", "192.0.2.2")}}
	c.token = c.invite(terms)
	return c
}

// server returns a new one each time, as after a restart.
func (c *replacing) server() *Replacements {
	return &Replacements{Dir: c.dir, Cluster: c, Log: slog.New(slog.DiscardHandler)}
}

func (c *replacing) invite(terms Terms) Token {
	issued, err := c.server().Invite("0123456789abcdef", c.members[1].Member, terms, "192.0.2.1:1", time.Hour, c.now)
	if err != nil {
		c.t.Fatal(err)
	}
	parsed, err := ParseToken(issued.String())
	if err != nil || parsed.Replaces != "b" || !slices.Equal(parsed.Addresses, issued.Addresses) {
		c.t.Fatalf("%+v, %v", parsed, err)
	}
	return parsed
}

// machine returns a function that sends the request of one machine at the host.
func (c *replacing) machine(host string) func() error {
	key, err := pki.NewKey()
	if err != nil {
		c.t.Fatal(err)
	}
	csr, err := pki.Request(key)
	if err != nil {
		c.t.Fatal(err)
	}
	at := dataNodeAt("b", host)
	q := Request{Secret: c.token.Secret[:], CSR: csr, Name: "b", Raft: at.Raft, Peer: at.Peer, Postgres: at.Postgres}
	return func() error {
		a, err := c.server().answer(c.t.Context(), q, host, c.now)
		if err == nil && a.Enrolment.Identity.ServerID != c.members[1].ServerID {
			c.t.Errorf("enrolled as %s, but the record has %s", a.Enrolment.Identity.ServerID, c.members[1].ServerID)
		}
		return err
	}
}

func (c *replacing) View() (View, error) {
	return View{Primary: "a", Members: c.members, Build: Build{Bits: 64, LZ4: new(true)}}, nil
}

func (c *replacing) Joined(server string) bool { return server == c.joined }
func (c *replacing) RenewCA(string)            { c.renewals++ }

func (c *replacing) Replace(_ context.Context, _ string, next member.Peer, _ Terms) error {
	c.members = []member.Peer{c.members[0], next}
	if c.replaced++; c.lostReply {
		return NotYet("the outcome is unknown")
	}
	return nil
}

func (c *replacing) Enroll(p member.Peer, _ []byte) (member.Enrolment, error) {
	return member.Enrolment{Identity: member.Identity{ServerID: p.ServerID}}, nil
}

func TestReplacements_GiveJoinerAnIdentityOfItsOwn(t *testing.T) {
	for name, tc := range map[string]struct {
		terms              Terms
		host               string
		replaced, renewals int
	}{
		"only a token":         {Terms{}, "192.0.2.2", 0, 0},
		"at a new address":     {Terms{}, "192.0.2.3", 1, 0},
		"with a file":          {Terms{WithFile: true}, "192.0.2.2", 1, 1},
		"while the old is one": {Terms{Deferred: true}, "192.0.2.2", 1, 1},
	} {
		t.Run(name, func(t *testing.T) {
			c := newReplacing(t, tc.terms)
			if tc.terms.Deferred {
				c.joined = "b-1"
			}
			ask := c.machine(tc.host)
			c.lostReply = true
			if err := ask(); (err != nil) != (tc.replaced > 0) {
				t.Fatalf("the first request: %v", err)
			}
			for range 2 {
				if err := ask(); err != nil {
					t.Fatal(err)
				}
			}
			if c.replaced != tc.replaced || c.renewals != tc.renewals || c.members[1].Raft != tc.host+":1" {
				t.Errorf("%d replacements, %d renewals, %+v", c.replaced, c.renewals, c.members[1])
			}
		})
	}
}

func TestReplacements_Refusals(t *testing.T) {
	for want, tc := range map[string]struct {
		terms Terms
		host  string
		spoil func(*replacing)
	}{
		"expired on":           {Terms{}, "192.0.2.2", func(c *replacing) { c.now = c.now.Add(2 * time.Hour) }},
		"already used":         {Terms{}, "192.0.2.2", func(c *replacing) { _ = c.machine("192.0.2.2")() }},
		"no longer valid":      {Terms{}, "192.0.2.2", func(c *replacing) { c.invite(Terms{}) }},
		"replaced again":       {Terms{}, "192.0.2.2", func(c *replacing) { c.members[1].ServerID = "b-2" }},
		"already joined":       {Terms{WithFile: true}, "192.0.2.2", func(c *replacing) { c.joined = "b-1" }},
		"the address of a":     {Terms{}, "192.0.2.1", func(*replacing) {}},
		"--raft 192.0.2.9:1":   {Terms{Address: "192.0.2.9:1"}, "192.0.2.2", func(*replacing) {}},
		"make members.b the s": {Terms{}, "192.0.2.2", func(c *replacing) { c.members[1].Peer = "192.0.2.2:7" }},
	} {
		t.Run(want, func(t *testing.T) {
			c := newReplacing(t, tc.terms)
			tc.spoil(c)
			if err := c.machine(tc.host)(); err == nil || !strings.Contains(err.Error(), want) || c.replaced > 0 {
				t.Errorf("%v, after %d replacements", err, c.replaced)
			}
		})
	}
}

func TestCompleteMembers_AppliesMovesUnlessConfigured(t *testing.T) {
	at := func(host string) config.Member { return Addresses([]member.Peer{dataNodeAt("b", host)})["b"] }
	witness := member.Peer{Name: "w", Role: record.Witness, Raft: "192.0.2.9:1"}
	id := member.Identity{Peers: []member.Peer{dataNodeAt("a", "192.0.2.1"), dataNodeAt("b", "192.0.2.2"), witness}}
	dir := t.TempDir()
	for _, m := range []Move{{"b", at("192.0.2.2"), at("192.0.2.3")}, {"b", at("192.0.2.3"), at("192.0.2.4")}} {
		if err := AddMove(dir, m); err != nil {
			t.Fatal(err)
		}
	}
	for members, want := range map[string]string{
		"": "192.0.2.4",
		`members: {b: {raft: "192.0.2.5:1", peer: "192.0.2.5:2", postgres: "192.0.2.5:3"}}`: "192.0.2.5",
	} {
		cfg, err := config.ParseNode("test", []byte("node: a\ndata_dir: "+dir+"\ncontrol_socket: /run/c\n"+
			"postgres: {socket_dir: /run/p}\napiserver: {listen: ':7443'}\n"+members))
		if err == nil {
			err = CompleteMembers(&cfg, id)
		}
		if err != nil || cfg.Members["b"] != at(want) || !slices.Contains(cfg.APIServer.Servers, want+":6443") {
			t.Errorf("want %s: %v, %v, %v", want, cfg.Members, cfg.APIServer.Servers, err)
		}
	}
}
