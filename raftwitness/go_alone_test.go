package raftwitness

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kineshim/internal/pki"
	"kineshim/internal/record"
	"kineshim/raftwitness/incarnation"
	"kineshim/raftwitness/member"
	"kineshim/raftwitness/transport"
	"kineshim/raftwitness/votertest"
	"kineshim/testkit/testenv"
)

// goAlone makes the voter, which has no majority, continue alone. The next start completes it. It
// returns the new record.
func (c *testCluster) goAlone(name string) record.Record {
	c.t.Helper()
	n := c.node(name)
	r, err := n.LastRecord()
	if err != nil {
		c.t.Fatal(err)
	}
	next, err := r.Apply(record.Command{
		Kind: record.Alone, Epoch: r.Epoch, By: name, Node: name, ServerID: member.NewServerID(name), Why: "test",
	})
	if err != nil {
		c.t.Fatal(err)
	}
	base := filepath.Join(c.t.TempDir(), "data")
	if err := n.cfg.Identity.Save(base); err != nil {
		c.t.Fatal(err)
	}
	if err := n.BeginAlone(base, next, func(string) string { return "" }); err != nil {
		c.t.Fatal(err)
	}
	c.stop(name)
	id, err := member.LoadIdentity(base)
	if err != nil || id.ServerID != next.GenerationID {
		c.t.Fatalf("%+v, %v", id, err)
	}
	cfg := &c.nodes[name].cfg
	cfg.Identity, cfg.Dir, c.ids[name] = id, id.LogDir(base, ""), id
	return next
}

// leadsAlone waits until the voter leads, with its barrier.
func (c *testCluster) leadsAlone(name string) {
	c.t.Helper()
	testenv.Until(c.t, name+" leads alone", func() bool {
		s := c.node(name).Status()
		return s.Leader && s.Barrier
	})
}

// reenroll makes the leader re-enroll a stopped voter, and starts it.
func (c *testCluster) reenroll(leader, name string) {
	c.t.Helper()
	r, _ := c.node(leader).Record()
	m, _ := r.Member(name)
	replace := record.Command{
		Kind: record.Replace, Epoch: r.Epoch, By: leader, Node: name, OldServerID: m.ServerID,
		ServerID: member.NewServerID(name),
	}
	// Not c.propose, which waits for a lease: a voter that is alone has none.
	testenv.Until(c.t, leader+" commits the replacement", func() bool {
		err := c.node(leader).Propose(c.t.Context(), replace)
		if err != nil && !errors.Is(err, ErrNotLeader) {
			c.t.Fatal(err)
		}
		return err == nil
	})
	r, _ = c.node(leader).Record()
	id, err := c.node(leader).cfg.Identity.Enrol(r, name, func(string) string { return "" })
	if err != nil {
		c.t.Fatal(err)
	}
	c.join(id)
	c.start(name)
	testenv.Until(c.t, name+" has a vote", func() bool {
		return c.node(name).isMember() && c.node(name).raft.AppliedIndex() > 0
	})
}

// After a restart, Raft applies nothing before there is a leader. But the log determines who votes:
// two voters must elect a leader even if one of them was enrolled after the last snapshot of the
// other.
func TestRestart_ReenrolledVotersElectALeader(t *testing.T) {
	t.Parallel()
	// One after another: the machine has other tests to run.
	for _, pair := range [][]string{{"a", "b"}, {"b", "w"}, {"a", "w"}} {
		t.Run(strings.Join(pair, ""), func(t *testing.T) {
			c, _ := startCluster(t, votertest.Promise)
			c.initialize()
			c.lead("a")
			c.introduced()
			c.agree()
			for _, name := range []string{"a", "w", "b"} {
				c.stop(name)
			}
			c.start("b")
			c.goAlone("b")
			c.start("b")
			c.leadsAlone("b")
			for _, name := range []string{"w", "a"} {
				c.reenroll("b", name)
			}
			c.counts(c.ids["a"].ServerID, c.ids["b"].ServerID, c.ids["w"].ServerID)
			want := c.agree()
			for _, name := range []string{"a", "w", "b"} {
				c.stop(name)
			}
			for _, name := range pair {
				c.start(name)
			}
			leader := c.leader()
			testenv.Until(t, "the leader has the record", func() bool {
				r, _ := c.node(leader).Record()
				return r.Incarnation == want.Incarnation
			})
			votertest.Steadily(t, "nobody is told that it was given up", 3*votertest.Promise, func() bool {
				return c.node(pair[0]).Void() == nil && c.node(pair[1]).Void() == nil
			})
		})
	}
}

func TestAlone_ContinuesAndReplacesOtherVoters(t *testing.T) {
	t.Parallel()
	c, _ := startCluster(t, votertest.Promise)
	c.initialize()
	c.lead("a")
	c.introduced()
	want := c.agree()
	c.stop("a")
	c.stop("w")
	c.stop("b")
	c.start("b") // after a restart Raft has applied nothing: what b knows is in its log
	if r, err := c.node("b").LastRecord(); err != nil || r.Epoch != want.Epoch || !r.Paired() {
		t.Fatalf("%+v, %v", r, err)
	}
	next := c.goAlone("b")
	c.start("b")
	c.leadsAlone("b")
	if r, _ := c.node("b").Record(); r.Primary != "b" || r.Epoch != want.Epoch+1 || r.Generation != 1 ||
		len(r.History) != len(want.History)+1 {
		t.Errorf("%+v", r)
	}
	if err := c.node("b").Propose(t.Context(),
		record.Command{Kind: record.Timeline, Epoch: next.Epoch, By: "b", Timeline: 2}); err != nil {
		t.Fatal(err)
	}
	c.stop("b") // and again: it stays alone
	c.start("b")
	c.leadsAlone("b")

	c.start("w") // the other two are a majority of what they know
	c.start("a")
	for _, name := range []string{"a", "w"} {
		c.becomesVoid(name, incarnation.Superseded)
		if why := c.node(name).Void().Why; !strings.Contains(why, "b continued alone, as "+next.GenerationID) {
			t.Error(why)
		}
	}
	for _, name := range []string{"a", "w"} {
		if s := c.node(name).Status(); s.Leader || s.LeaseLeft > 0 {
			t.Errorf("%s leads: %+v", name, s)
		}
		c.stop(name)
	}
	for _, name := range []string{"w", "a"} {
		c.reenroll("b", name)
	}
	c.counts(c.ids["a"].ServerID, c.ids["b"].ServerID, c.ids["w"].ServerID)
	if r := c.agree(); r.Generation != 1 || r.Incarnation != 4 || len(r.Voters()) != 3 {
		t.Errorf("%+v", r)
	}
	c.lead("a")
	c.manyCommands(1)
}

// The old primary keeps running with the witness and doesn't call the node that continued alone. So
// that node calls them.
func TestAlone_NotifiesOtherVoters(t *testing.T) {
	t.Parallel()
	c, _ := startCluster(t, votertest.Promise)
	c.initialize()
	c.lead("a")
	c.introduced()
	c.agree()
	c.links.isolate("b", true)
	testenv.Until(t, "b has no leader", func() bool { return c.node("b").Status().LeaderName == "" })
	c.goAlone("b")
	c.start("b")
	c.leadsAlone("b")
	if c.node("a").Void() != nil || c.node("w").Void() != nil {
		t.Error("they were told across a link that is cut")
	}
	c.manyCommandsOf("a")
	c.links.isolate("b", false)
	for _, name := range []string{"a", "w"} {
		c.becomesVoid(name, incarnation.Superseded)
	}
	if s := c.node("a").Status(); s.Leader || c.node("a").LeaseLeft() > 0 {
		t.Errorf("%+v", s)
	}
	if c.node("b").Void() != nil {
		t.Errorf("%+v", c.node("b").Void())
	}
}

// manyCommandsOf commits a command through the named leader, while there are two histories. With only the
// witness, that node steps down after any stall of the machine, and is elected again.
func (c *testCluster) manyCommandsOf(name string) {
	c.t.Helper()
	var err error
	testenv.Until(c.t, name+" leads", func() bool {
		r, _ := c.node(name).Record()
		err = c.node(name).Propose(c.t.Context(), record.Command{Kind: record.Pause, Epoch: r.Epoch, By: name})
		return !errors.Is(err, ErrNotLeader)
	})
	if err != nil {
		c.t.Fatal(err)
	}
}

// An operator has made both nodes continue alone. When they meet, exactly one of them becomes void.
func TestAlone_OneOfTwoNodesBecomesVoid(t *testing.T) {
	t.Parallel()
	c, _ := startCluster(t, votertest.Promise)
	c.initialize()
	c.lead("a")
	c.agree()
	c.stop("w")
	c.links.setCut("a", "b", true)
	testenv.Until(t, "neither has a leader", func() bool {
		return c.node("a").Status().LeaderName == "" && c.node("b").Status().LeaderName == ""
	})
	ra, rb := c.goAlone("a"), c.goAlone("b")
	c.start("a")
	c.start("b")
	c.leadsAlone("a")
	c.leadsAlone("b")
	c.links.setCut("a", "b", false)
	winner, loser := "a", "b"
	if ra.Epoch == rb.Epoch && rb.GenerationID > ra.GenerationID || rb.Epoch > ra.Epoch {
		winner, loser = "b", "a"
	}
	c.becomesVoid(loser, incarnation.Superseded)
	votertest.Steadily(t, winner+" keeps voting", 2*votertest.Promise, func() bool { return c.node(winner).Void() == nil })
}

// If it crashes before the identity is written, the voter is still the old one.
func TestInterruptedBeginAloneHasNoEffect(t *testing.T) {
	t.Parallel()
	c, _ := startCluster(t, votertest.Promise)
	c.initialize()
	want := c.agree()
	r, err := want.Apply(record.Command{Kind: record.Alone, Epoch: want.Epoch, By: "b", Node: "b", ServerID: "b-00000001"})
	if err != nil {
		t.Fatal(err)
	}
	base := t.TempDir()
	if err := c.ids["b"].Save(base); err != nil {
		t.Fatal(err)
	}
	id, err := c.ids["b"].Enrol(&r, "b", func(string) string { return "" })
	if err != nil {
		t.Fatal(err)
	}
	for range 2 { // leftovers of a crash don't hinder the next attempt
		if err := makeLog(id.LogDir(base, ""), id, r, 9, 99, votertest.Log("b")); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Millisecond) // a snapshot is named after its millisecond
	}
	if got, err := member.LoadIdentity(base); err != nil || got.ServerID != c.ids["b"].ServerID {
		t.Errorf("%+v, %v", got, err)
	}
	c.agree()
}

// A node that restarts knows at first that it abandoned the others, but not yet that they were
// re-enrolled. Its notice to the old voter at an address isn't for the new one there.
func TestAlone_NewVoterIgnoresNoticeForItsPredecessor(t *testing.T) {
	t.Parallel()
	c, _ := startCluster(t, votertest.Promise)
	c.initialize()
	c.lead("b")
	n := c.node("a")
	claim := n.claim()
	claim.Epoch, claim.Incarnation = claim.Epoch+1, claim.Incarnation+1
	if err := (verifier{n}).Admit(transport.Call{
		From: c.ids["b"].ServerID, To: "a-00000000", Message: transport.GiveUp{Why: "given up"}, Claim: claim, Role: pki.Data,
	}); err != nil || n.Void() != nil {
		t.Errorf("%v, %v", err, n.Void())
	}
	if err := (verifier{n}).Admit(transport.Call{
		From: c.ids["b"].ServerID, To: c.ids["a"].ServerID, Message: transport.GiveUp{Why: "given up"}, Claim: claim,
		Role: pki.Data,
	}); err != nil || n.Void() == nil {
		t.Errorf("%v: what was meant for it was not heard", err)
	}
}

// proposeIsolated makes a propose the command as the leader while it is cut off. The entry gets onto
// its own disk only.
func (c *testCluster) proposeIsolated(cmd record.Command) {
	c.t.Helper()
	testenv.Until(c.t, "a's proposal is cut off", func() bool {
		c.lead("a")
		c.links.isolate("a", true)
		ctx, cancel := context.WithTimeout(c.t.Context(), votertest.Promise)
		defer cancel()
		if err := c.node("a").Propose(ctx, cmd); errors.Is(err, ErrUnknownOutcome) {
			return true
		}
		c.links.isolate("a", false) // it had lost the leadership
		return false
	})
}

// a is cut off while it proposes to go solo. The entry is on its disk, but the others may commit
// another.
func TestCommittedRecord_OmitsUncommittedEntries(t *testing.T) {
	t.Parallel()
	c, _ := startCluster(t, votertest.Promise)
	c.initialize()
	c.lead("a")
	c.introduced()
	paired := c.agree()
	check := func(when string) {
		t.Helper()
		n := c.node("a")
		last, err := n.LastRecord()
		if err != nil || !last.Solo() {
			t.Fatalf("%s: the entry is not on a's disk: %+v, %v", when, last, err)
		}
		known, err := n.CommittedRecord()
		if err != nil || !known.Paired() || known.Epoch != paired.Epoch {
			t.Errorf("%s: %+v, %v", when, known, err)
		}
	}
	server := c.ids["a"].ServerID
	testenv.Until(t, "a has written how far the others are", func() bool {
		var written struct {
			Server string
			Others map[string]struct{ Index uint64 }
		}
		b, err := os.ReadFile(filepath.Join(c.nodes["a"].cfg.Dir, "lives.json"))
		return err == nil && json.Unmarshal(b, &written) == nil && written.Server == server &&
			written.Others[c.ids["b"].ServerID].Index == c.node("a").raft.CommitIndex()
	})
	c.proposeIsolated(record.Command{Kind: record.Solo, Epoch: paired.Epoch, By: "a"})
	check("at once")
	c.stop("b")
	c.stop("w")
	c.stop("a")
	c.start("a")
	check("after a restart")
}
