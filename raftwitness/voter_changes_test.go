package raftwitness

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/internal/health/healthcode"
	"kineshim/internal/record"
	"kineshim/raftwitness/incarnation"
	"kineshim/raftwitness/member"
	"kineshim/raftwitness/transport"
	"kineshim/raftwitness/votertest"
	"kineshim/raftwitness/votertest/scripted"

	"github.com/hashicorp/raft"

	"kineshim/testkit/testenv"
)

// replaceInRecord gives the member a new server ID in the record, and returns its new identity. The
// member is neither the primary nor in sync.
func (c *testCluster) replaceInRecord(name string) member.Identity {
	c.t.Helper()
	leader := c.node(c.leader())
	r, _ := leader.Record()
	m, _ := r.Member(name)
	if r.Paired() {
		c.propose(record.Command{Kind: record.Solo, By: r.Primary})
	}
	next := member.NewServerID(name)
	c.propose(record.Command{
		Kind: record.Replace, By: r.Primary, Node: name, OldServerID: m.ServerID, ServerID: next,
		AtUnixMilli: 1_800_000_000_000,
	})
	leader = c.node(c.leader())
	r, _ = leader.Record()
	id, err := leader.cfg.Identity.Enrol(r, name, func(string) string { return "" })
	if err != nil {
		c.t.Fatal(err)
	}
	if id.ServerID != next || id.IsOriginal() {
		c.t.Fatalf("%+v", id)
	}
	return id
}

// join gives the stopped voter another identity.
func (c *testCluster) join(id member.Identity) {
	c.t.Helper()
	n := c.nodes[id.Name]
	base := filepath.Join(c.dir, id.Name)
	n.cfg.Identity, n.cfg.Dir, c.ids[id.Name] = id, id.LogDir(base, filepath.Join(base, "raft")), id
}

// counts waits until exactly these server IDs vote in Raft.
func (c *testCluster) counts(ids ...string) {
	c.t.Helper()
	slices.Sort(ids)
	testenv.Until(c.t, "Raft counts "+strings.Join(ids, ", "), func() bool {
		f := c.node(c.leader()).raft.GetConfiguration()
		var got []string
		for _, s := range f.Configuration().Servers {
			if s.Suffrage == raft.Voter {
				got = append(got, string(s.ID))
			}
		}
		slices.Sort(got)
		return slices.Equal(got, ids)
	})
}

func TestLostWitnessIsReplaced(t *testing.T) {
	t.Parallel()
	c, _ := startCluster(t, votertest.Promise)
	c.initialize()
	c.lead("a")
	c.introduced()
	c.agree()
	a, b, old := c.ids["a"].ServerID, c.ids["b"].ServerID, c.ids["w"]
	c.stop("w")
	void := c.nodes["w"].cfg
	id := c.replaceInRecord("w")
	c.counts(a, b) // without waiting for the new one
	c.manyCommands(1)
	if why := c.node(c.leader()).Status().Apart["w"]; !strings.Contains(why, id.ServerID) {
		t.Errorf("status says of the new witness: %q", why)
	}
	c.join(id)
	c.start("w")
	c.counts(a, b, id.ServerID)
	if r := c.agree(); r.Incarnation != 2 {
		t.Errorf("%+v", r)
	}
	c.introduced()
	// It votes: without it, b would not be elected.
	c.lead("a")
	c.stop("a")
	c.leader()
	c.manyCommands(1)
	c.start("a")
	c.agree()

	// The old witness comes back on another port, and is told that it was replaced.
	void.Listener = scripted.Listen(t, "old")
	c.nodes["old"] = &testNode{name: "old", cfg: void}
	defer c.stop("old")
	c.start("old")
	c.becomesVoid("old", incarnation.Superseded)
	if why := c.node("old").Void().Why; !strings.Contains(why, "w was re-enrolled on 2027-01-15") ||
		!strings.Contains(why, old.ServerID+" is void") {
		t.Error(why)
	}
	c.manyCommands(1)
	for _, name := range votertest.Names {
		if v := c.node(name).Void(); v != nil {
			t.Errorf("%s is void: %+v", name, v)
		}
	}
}

func TestLostDataNodeIsReplaced(t *testing.T) {
	t.Parallel()
	c, _ := startCluster(t, votertest.Promise)
	c.initialize()
	c.lead("a")
	c.agree()
	c.stop("b")
	id := c.replaceInRecord("b")
	c.join(id)
	c.start("b")
	c.counts(c.ids["a"].ServerID, id.ServerID, c.ids["w"].ServerID)
	c.agree()
	c.lead("b")
	c.manyCommands(1)
}

// The CA was renewed after a member's enrollment file was created, and before it has joined. It
// stays outside, and both sides report the remedy.
func TestEnrollment_FromBeforeCARenewalIsExplained(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, votertest.Promise)
	old := votertest.NewAuthority(t, c.ids["a"].ClusterID)
	next, err := old.Successor(c.ids["a"].ClusterID, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	c.secure(next)
	for _, name := range votertest.Names {
		c.start(name)
	}
	c.initialize()
	c.lead("a")
	c.stop("b")
	id := c.replaceInRecord("b")
	c.join(id)
	c.nodes["b"].cfg.Credentials = votertest.Enrolled(t, old, id, time.Hour)
	c.start("b")
	const remedy = "shimctl node replace b"
	testenv.Until(t, "the new member tells what to do", func() bool {
		why := c.node("b").Status().Apart["a"]
		return strings.Contains(why, "renewed its certificates since") && strings.Contains(why, remedy)
	})
	requireNotJoined := func(when string) {
		if why := c.node("a").Status().Apart["b"]; !strings.Contains(why, "it has not joined yet") ||
			!strings.Contains(why, "it must be re-enrolled: on the primary's machine, run "+remedy) {
			t.Errorf("%s, a says %q", when, why)
		}
	}
	requireNotJoined("as the leader")

	c.stop("w")
	testenv.Until(t, "a, without a leader, has met b's CA", func() bool {
		a := c.node("a")
		a.mu.Lock()
		defer a.mu.Unlock()
		return a.refusals[id.ServerID].kind == healthcode.Disowned
	})
	requireNotJoined("without a leader")
}

// A running witness is replaced. It is disconnected and notified.
func TestLiveWitnessIsReplaced(t *testing.T) {
	t.Parallel()
	c, _ := startCluster(t, votertest.Promise)
	c.initialize()
	c.lead("a")
	c.agree()
	c.introduced()
	id := c.replaceInRecord("w")
	c.counts(c.ids["a"].ServerID, c.ids["b"].ServerID)
	c.becomesVoid("w", incarnation.Superseded)
	c.stop("w")
	c.join(id)
	c.start("w")
	c.counts(c.ids["a"].ServerID, c.ids["b"].ServerID, id.ServerID)
	c.agree()
}

// Someone has the key of a member that was replaced, for example from a stolen witness. No voter
// listens to it, whatever it says.
func TestReplacedVoterIsAlwaysRefused(t *testing.T) {
	t.Parallel()
	c, _ := startCluster(t, votertest.Promise)
	c.initialize()
	c.lead("a")
	c.agree()
	c.stop("w")
	old := c.ids["w"].ServerID
	c.replaceInRecord("w")
	c.agree()
	b := c.node("b")
	far := incarnation.Claim{
		Log: "l", Run: 1, Nonce: "n", Generation: 99, GenerationID: "x", Incarnation: 1_000_000_000,
	}
	for name, call := range map[string]transport.Call{
		"that this voter is void":      {Message: transport.GiveUp{Why: "x"}, Claim: far},
		"that it knows more":           {Message: transport.Connect{}, Claim: far},
		"that it wants to know":        {Message: transport.Ask{}},
		"that it wants a certificate":  {Message: transport.RenewCertificate{Request: []byte("x")}},
		"that it names an authority":   {Message: transport.TrustAuthority{Authority: []byte("x")}},
		"that it has settings":         {Message: transport.ExchangeSettings{}},
		"that it is one of the voters": {Message: transport.Connect{}},
	} {
		call.From, call.To, call.Promise = old, c.ids["b"].ServerID, votertest.Promise
		var r *incarnation.Refusal
		if err := (verifier{b}).Admit(call); !errors.As(err, &r) || r.Breach != incarnation.Superseded {
			t.Errorf("%s: %v", name, err)
		}
	}
	stranger := transport.Call{
		From: "w-99999999", To: c.ids["b"].ServerID, Promise: votertest.Promise,
		Message: transport.RenewCertificate{Request: []byte("x")},
	}
	if err := (verifier{b}).Admit(stranger); err == nil || !strings.Contains(err.Error(), "is not renewed") {
		t.Errorf("a stranger's certificate: %v", err)
	}
	for _, server := range []string{old, ""} {
		if err := (verifier{b}).Answered(c.ids["a"].ServerID,
			transport.Reply{Server: server, Breach: incarnation.Wiped, Error: "x"}); err != nil {
			t.Error(err)
		}
	}
	if v := b.Void(); v != nil {
		t.Errorf("%+v", v)
	}
}

// greeting is what the named voter answers to a caller that claims to be the server.
func (c *testCluster) greeting(name, server string) transport.Reply {
	c.t.Helper()
	to := votertest.Peer(c.t, c.ids[name], name)
	conn, err := transport.DialTCP(to.Raft, votertest.Patience)
	if err != nil {
		c.t.Fatal(err)
	}
	defer conn.Close()
	id := c.ids[name]
	id.ServerID = server
	r, err := transport.NewGroup(transport.Config{Identity: id}).Send(conn, to.ServerID, incarnation.Claim{},
		transport.Introduce{})
	if err != nil {
		c.t.Fatal(err)
	}
	return r
}

// Raft applies nothing before there is a leader. But a voter whose power failed just after a
// replacement knows about it from its first message on.
func TestReplacedVoterIsRefusedFromTheStart(t *testing.T) {
	t.Parallel()
	c, _ := startCluster(t, votertest.Promise)
	c.initialize()
	c.lead("a")
	c.agree()
	c.stop("w")
	old := c.ids["w"].ServerID
	c.replaceInRecord("w")
	for _, name := range []string{"a", "b"} {
		testenv.Until(t, name+" knows of it", func() bool { return c.node(name).replaced(old) })
		crashed := c.copyOf(name)
		defer func() {
			c.stop("a")
			c.stop("b")
			c.putBack(name, crashed)
			c.start(name)
			if r := c.greeting(name, old); r.Breach != incarnation.Superseded {
				t.Errorf("%s answers: %+v", name, r)
			}
		}()
	}
}

// The replacement is only in a's log. The others never committed it, and may have continued with
// the old witness.
func TestUncommittedReplacementHasNoEffect(t *testing.T) {
	t.Parallel()
	c, _ := startCluster(t, votertest.Promise)
	c.initialize()
	c.lead("a")
	c.propose(record.Command{Kind: record.Solo, By: "a"})
	r := c.agree()
	w := c.ids["w"].ServerID
	c.proposeIsolated(record.Command{
		Kind: record.Replace, Epoch: r.Epoch, By: "a", Node: "w", OldServerID: w, ServerID: member.NewServerID("w"),
	})
	for _, name := range votertest.Names {
		c.stop(name)
	}
	c.start("a")
	if last, err := c.node("a").LastRecord(); err != nil || last.Incarnation != r.Incarnation+1 {
		t.Fatalf("the entry is not on a's disk: %+v, %v", last, err)
	}
	if r := c.greeting("a", w); r.Error != "" {
		t.Errorf("it is refused: %+v", r)
	}
	c.links.isolate("a", false)
	c.start("w") // they are a majority
	c.leader()
}

// The leader stops after the change of the record, but before or during the change of Raft's
// voters. The next leader continues.
func TestReplacement_ContinuesUnderNextLeader(t *testing.T) {
	t.Parallel()
	c, _ := startCluster(t, votertest.Promise)
	c.initialize()
	c.lead("a")
	c.agree()
	c.stop("w")
	id := c.replaceInRecord("w")
	c.stop("a")
	c.stop("b")
	c.start("b")
	c.start("a")
	c.counts(c.ids["a"].ServerID, c.ids["b"].ServerID)
	c.stop("a")
	c.stop("b")
	c.join(id)
	c.start("w")
	votertest.Steadily(t, "a new voter without a log does not lead", 3*votertest.Promise, func() bool {
		return !c.node("w").Status().Leader && c.node("w").Term() == 0
	})
	c.start("a")
	c.start("b")
	c.counts(c.ids["a"].ServerID, c.ids["b"].ServerID, id.ServerID)
	c.agree()
}

// A voter that was down doesn't know members that were enrolled since. If the others are lost, only
// the new member itself can tell it.
func TestVerifier_AcceptsVoterWithLaterRecord(t *testing.T) {
	t.Parallel()
	c, _ := startCluster(t, votertest.Promise)
	c.initialize()
	c.agree()
	b := c.node("b")
	call := transport.Call{From: "w-99999999", To: c.ids["b"].ServerID, Promise: votertest.Promise,
		Message: transport.Connect{},
		Claim:   incarnation.Claim{Log: "l", Run: 1, Nonce: "n", Lineage: member.Lineage{Incarnation: 2}}}
	if err := (verifier{b}).Admit(call); err != nil {
		t.Errorf("a voter of a later incarnation: %v", err)
	}
	for name, s := range map[string]member.Lineage{"of the same incarnation": {Incarnation: 1}, "that knows nothing": {}} {
		call.Claim.Lineage = s
		if err := (verifier{b}).Admit(call); err == nil || !strings.Contains(err.Error(), "not a voter") {
			t.Errorf("a stranger %s: %v", name, err)
		}
	}
	if b.Void() != nil {
		t.Errorf("%+v", b.Void())
	}
}
