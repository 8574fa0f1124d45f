package raftwitness

import (
	"strings"
	"sync"
	"testing"

	"kineshim/internal/pki"
	"kineshim/internal/record"
	"kineshim/raftwitness/incarnation"
	"kineshim/raftwitness/member"
	"kineshim/raftwitness/transport"
	"kineshim/raftwitness/votertest"
	"kineshim/raftwitness/votertest/scripted"
	"kineshim/testkit/testenv"
)

// startSecured is startCluster with TLS. a leads, and the witness has the newest statements of both
// data nodes.
func startSecured(t *testing.T) (*testCluster, *pki.Authority) {
	t.Helper()
	c := newTestCluster(t, votertest.Promise)
	authority := votertest.NewAuthority(t, c.ids["a"].ClusterID)
	c.secure(authority)
	for _, name := range votertest.Names {
		c.start(name)
	}
	c.initialize()
	c.lead("a")
	c.introduced()
	c.agree()
	c.stated("a", "b")
	return c, authority
}

// stated waits until the witness has the newest statements of these data nodes.
func (c *testCluster) stated(names ...string) {
	c.t.Helper()
	for _, name := range names {
		testenv.Until(c.t, "the witness has the statement of "+name, func() bool {
			s := c.node("w").registry.StatementOf(c.ids[name].ServerID)
			now := c.node(name).claim().Statement
			return s != nil && s.Nonce == now.Nonce && s.Index == now.Index
		})
	}
}

// accuser is a thief with a witness's key and everything that the witness knew. It refuses each
// caller for each reason in turn.
type accuser struct {
	transport.Verifier
	own    incarnation.Claim
	knows  map[string]incarnation.Statement
	mu     sync.Mutex // guards served
	served map[string]int
}

func (a *accuser) Claim(string) incarnation.Claim { return a.own }

func (a *accuser) Admit(c transport.Call) error {
	if _, ok := c.Message.(transport.Ask); ok {
		return nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	n := a.served[c.From]
	a.served[c.From]++
	s, changed := a.knows[c.From], a.knows[c.From]
	changed.Log = "another"
	reasons := []incarnation.Breach{
		incarnation.Wiped, incarnation.Restored, incarnation.Duplicated, incarnation.Superseded,
	}
	proofs := []*incarnation.Statement{nil, &s, &changed, {Known: changed.Known}}
	return &incarnation.Refusal{Breach: reasons[n%len(reasons)], Why: "because", Proof: proofs[n/len(reasons)%len(proofs)]}
}

// allSaid reports whether the server has got each reason with each proof.
func (a *accuser) allSaid(server string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.served[server] > 16
}

func TestStolenWitnessKeyCanNotVoidADataNode(t *testing.T) {
	t.Parallel()
	c, authority := startSecured(t)
	w := c.node("w")
	thief := &accuser{own: w.claim(), knows: map[string]incarnation.Statement{}, served: map[string]int{}}
	thief.own.Lineage = member.Lineage{Generation: 99, GenerationID: "w-1", Incarnation: 99, Epoch: 99}
	for _, name := range []string{"a", "b"} {
		thief.knows[c.ids[name].ServerID] = *w.registry.StatementOf(c.ids[name].ServerID)
	}
	c.stop("w")
	credentials := votertest.Enrolled(t, authority, c.ids["w"], votertest.Patience)
	g := scripted.Group(t, c.ids["w"], c.nodes["w"].cfg.Listener, func(cfg *transport.Config) {
		cfg.TLS, cfg.Verifier = credentials.Server(transport.AnyMember, transport.Protocol), thief
	})
	for _, name := range []string{"a", "b"} {
		to := votertest.Peer(t, c.ids["w"], name)
		conn, err := credentials.DialTLS(transport.DialTCP, transport.AnyMember, transport.Protocol)(to.Raft,
			votertest.Patience)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if _, err := g.Send(conn, to.ServerID, thief.own, transport.GiveUp{Why: "given up"}); err != nil {
			t.Fatal(err)
		}
		testenv.Until(t, name+" has heard all accusations", func() bool {
			_, _ = c.node(name).send(votertest.Peer(t, c.ids[name], "w").Member, transport.Introduce{})
			return thief.allSaid(c.ids[name].ServerID) || c.node(name).Void() != nil
		})
	}
	for _, name := range []string{"a", "b"} {
		if v := c.node(name).Void(); v != nil {
			t.Errorf("%s is void: %+v", name, v)
		}
		if why := c.node(name).Status().Apart["w"]; !strings.Contains(why, "doesn't prove") {
			t.Errorf("the status of %s says of the witness: %q", name, why)
		}
	}
	c.manyCommands(2)
}

// a continued without b, and only the witness knows how far. Then a loses its log. With b, it could
// elect a leader that lacks acknowledged changes.
func TestWitnessProvesThatADataNodeLostItsLog(t *testing.T) {
	t.Parallel()
	alone := func(t *testing.T) *testCluster {
		c, _ := startSecured(t)
		c.stop("b")
		return c
	}
	solo := func(c *testCluster) {
		c.propose(record.Command{Kind: record.Solo, By: "a"})
		c.agree()
		c.stated("a")
	}
	ends := func(t *testing.T, c *testCluster, want incarnation.Breach) {
		c.becomesVoid("a", want)
		if v := c.node("a").Void(); v.By != c.ids["w"].ServerID || !strings.Contains(v.Why, "shimctl node replace a") {
			t.Errorf("%+v", v)
		}
		c.stop("w")
		c.start("b")
		votertest.Steadily(t, "nobody leads", 8*votertest.Promise, func() bool {
			return !c.node("a").Status().Leader && !c.node("b").Status().Leader
		})
	}
	t.Run("wiped", func(t *testing.T) {
		t.Parallel()
		c := alone(t)
		solo(c)
		c.stop("a")
		c.putBack("a", "")
		c.start("a")
		ends(t, c, incarnation.Wiped)
	})
	t.Run("restored", func(t *testing.T) {
		t.Parallel()
		c := alone(t)
		old := c.copyOf("a")
		solo(c)
		c.stop("a")
		c.putBack("a", old)
		c.start("a")
		ends(t, c, incarnation.Restored)
	})
	t.Run("copied", func(t *testing.T) {
		t.Parallel()
		c := alone(t)
		solo(c)
		cfg := c.nodes["a"].cfg
		cfg.Dir, cfg.Listener = c.copyOf("a"), scripted.Listen(t, "copy")
		c.nodes["copy"] = &testNode{name: "copy", cfg: cfg}
		defer c.stop("copy")
		c.start("copy")
		c.becomesVoid("copy", incarnation.Duplicated)
		if v := c.node("a").Void(); v != nil {
			t.Errorf("the original is void: %+v", v)
		}
		c.manyCommands(1)
	})
}
