package raftwitness

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"kineshim/internal/record"
	"kineshim/raftwitness/incarnation"
	"kineshim/raftwitness/incarnation/registry"
	"kineshim/raftwitness/transport"
	"kineshim/raftwitness/votertest"
	"kineshim/raftwitness/votertest/scripted"
	"kineshim/testkit/livedir"
	"kineshim/testkit/testenv"
)

// copyOf copies the voter's Raft log, and the key beside it, like an image of its disk. The voter
// may be running.
func (c *testCluster) copyOf(name string) string {
	c.t.Helper()
	all, dir := c.t.TempDir(), c.nodes[name].cfg.Dir
	if err := livedir.Copy(all, filepath.Dir(dir)); err != nil {
		c.t.Fatal(err)
	}
	return filepath.Join(all, filepath.Base(dir))
}

// putBack replaces the directory of the stopped voter; from "", the directory is empty.
func (c *testCluster) putBack(name, from string) {
	c.t.Helper()
	dir := c.nodes[name].cfg.Dir
	err := os.RemoveAll(dir)
	if err == nil && from != "" {
		err = os.CopyFS(dir, os.DirFS(from))
	}
	if err != nil {
		c.t.Fatal(err)
	}
}

// introduced waits until the running voters know each other's current runs.
func (c *testCluster) introduced() {
	c.t.Helper()
	testenv.Until(c.t, "all voters know one another", func() bool {
		for _, x := range votertest.Names {
			for _, y := range votertest.Names {
				n, m := c.node(x), c.node(y)
				if n == nil || m == nil || x == y {
					continue
				}
				if n.registry.Of(c.ids[y].ServerID).Nonce != m.claim().Nonce {
					return false
				}
			}
		}
		return true
	})
}

// becomesVoid waits until the voter is void, and checks why.
func (c *testCluster) becomesVoid(name string, want incarnation.Breach) {
	c.t.Helper()
	testenv.Until(c.t, name+" is void", func() bool { return c.node(name).Void() != nil })
	if v := c.node(name).Void(); v.Breach != string(want) || v.By == "" || v.Why == "" {
		c.t.Fatalf("%s is void in another way than %s: %+v", name, want, v)
	}
}

// undisturbed checks that the void voter has no connections, and doesn't raise its term, with which
// it would disturb the others later.
func (c *testCluster) undisturbed(void string) {
	c.t.Helper()
	term, server := c.node(void).Term(), c.nodes[void].cfg.Identity.ServerID
	if void != "copy" {
		testenv.Until(c.t, "the connections of "+void+" are closed", func() bool {
			for name, n := range c.nodes {
				if name != void && n.Node != nil && isOpen(n.Node, server) {
					return false
				}
			}
			return true
		})
	}
	votertest.Steadily(c.t, void+" disturbs nobody", 4*votertest.Promise, func() bool {
		for name, n := range c.nodes {
			if name != void && n.Node != nil && void != "copy" && isOpen(n.Node, server) { // the original of a copy has its own
				return false
			}
		}
		return c.node(void).Term() == term
	})
	c.manyCommands(1)
}

// isOpen reports whether the server has a connection to the voter.
func isOpen(n *Node, server string) bool {
	accepted, _ := n.group.Connected(server)
	return accepted
}

// calls reports whether the voter has a connection to the server.
func calls(n *Node, server string) bool {
	_, dialled := n.group.Connected(server)
	return dialled
}

// heldBy waits until the leader knows that the named voter has the whole log.
func (c *testCluster) heldBy(name string) {
	c.t.Helper()
	testenv.Until(c.t, "the leader knows what "+name+" has stored", func() bool {
		leader := c.node(c.leader())
		return leader.registry.Of(c.ids[name].ServerID).Index == leader.raft.LastIndex()
	})
}

func TestRestartedVotersAreNotRefused(t *testing.T) {
	t.Parallel()
	c, _ := startCluster(t, votertest.Promise)
	c.initialize()
	for _, name := range []string{"w", "b", "a", "w", "w"} {
		c.agree()
		c.stop(name)
		c.manyCommands(2)
		c.start(name)
		c.introduced()
	}
	c.agree()
	for _, name := range votertest.Names {
		if v := c.node(name).Void(); v != nil {
			t.Errorf("%s: %+v", name, v)
		}
	}
	if run := c.node("w").claim().Run; run != 4 {
		t.Errorf("the witness is in run %d", run)
	}
}

// A wiped witness may refuse a member that was enrolled after it, because it doesn't know that one.
// The status must say that the witness was wiped, not the witness's reason.
func TestRefusalByAWipedWitnessIsExplained(t *testing.T) {
	t.Parallel()
	c, _ := startCluster(t, votertest.Promise)
	c.initialize()
	c.introduced()
	n, server := c.node("a"), c.ids["w"].ServerID
	blank := c.node("w").claim()
	c.stop("w") // or its next connection would clear the refusal
	verifier{n}.Refused(server, transport.Reply{
		Server: server, Error: `"a-2" is not a voter of this cluster`, Claim: blank,
	})
	if got := n.Status().Apart["w"]; !strings.Contains(got, "is not a voter") {
		t.Errorf("by the witness that is known: %q", got)
	}

	// A witness that has applied more than this voter isn't voided yet, but is explained in the same way.
	for _, entriesAhead := range []uint64{0, 100} {
		n.noteRefusal(server, "an earlier reason")
		wiped := blank
		wiped.Log = "another"
		wiped.History.Index += entriesAhead
		verifier{n}.Refused(server, transport.Reply{
			Server: server, Error: `"a-2" is not a voter of this cluster`, Claim: wiped,
		})

		got := n.Status().Apart["w"]
		if !strings.Contains(got, "was wiped") || !strings.Contains(got, "shimctl witness replace") {
			t.Errorf("by one with another log, %d entries ahead: %q", entriesAhead, got)
		}
	}
}

func TestWipedWitnessIsRefused(t *testing.T) {
	t.Parallel()
	c, _ := startCluster(t, votertest.Promise)
	c.initialize()
	c.introduced()
	c.stop("w")
	c.putBack("w", "")
	c.start("w")
	c.becomesVoid("w", incarnation.Wiped)
	c.undisturbed("w")
	if why := c.node("w").Void().Why; !strings.Contains(why, "shimctl witness replace") {
		t.Errorf("the refused one is not told what helps: %s", why)
	}
	c.stop("w")
	c.start("w") // it stays void without being told again
	if c.node("w").Void() == nil {
		t.Error("it has forgotten that it is void")
	}
	c.manyCommands(1)
}

// Row 66 of integration/lab: the primary a continued without b, and only w knew.
func TestBlankWitnessDoesNotElectAStaleNode(t *testing.T) {
	t.Parallel()
	c, _ := startCluster(t, votertest.Promise)
	c.initialize()
	c.lead("a")
	c.introduced()
	c.agree()
	c.stop("b")
	c.propose(record.Command{Kind: record.Solo, By: "a"})
	c.heldBy("w")
	c.stop("w")
	c.putBack("w", "")
	c.stop("a")
	c.start("b")
	c.start("w")
	votertest.Steadily(t, "nobody leads", 12*votertest.Promise, func() bool {
		return c.node("b").LeaseLeft() == 0 && !c.node("b").Status().Leader && !c.node("w").Status().Leader
	})
	if c.node("w").Void() == nil {
		t.Error("the witness does not know that it is void")
	}
	c.start("a")
	c.lead("a")
	if r := c.propositionOf("a"); !r.Solo() || r.Primary != "a" {
		t.Errorf("%+v", r)
	}
}

func (c *testCluster) propositionOf(name string) record.Record {
	r, _ := c.node(name).Record()
	return *r
}

func TestVoterFromAnOlderCopyIsRefused(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"w", "b"} {
		t.Run("an earlier run of "+name, func(t *testing.T) {
			t.Parallel()
			c, _ := startCluster(t, votertest.Promise)
			c.initialize()
			c.lead("a")
			c.introduced()
			old := c.copyOf(name)
			for range 2 {
				c.stop(name)
				c.start(name)
				c.introduced()
			}
			c.stop(name)
			c.putBack(name, old)
			c.start(name)
			c.becomesVoid(name, incarnation.Restored)
			c.undisturbed(name)
		})
		t.Run("the same run of "+name+", a shorter log", func(t *testing.T) {
			t.Parallel()
			c, _ := startCluster(t, votertest.Promise)
			c.initialize()
			c.lead("a")
			c.introduced()
			c.agree()
			c.stop(name)
			old := c.copyOf(name) // its next run has the number of the last known one
			c.start(name)
			c.introduced()
			c.stop(name)
			c.putBack(name, old)
			c.start(name)
			c.becomesVoid(name, incarnation.Duplicated)
			c.undisturbed(name)
		})
		t.Run("an image of the running "+name, func(t *testing.T) {
			t.Parallel()
			c, _ := startCluster(t, votertest.Promise)
			c.initialize()
			c.lead("a")
			c.introduced()
			c.agree()
			old := c.copyOf(name)
			c.manyCommands(2)
			c.heldBy(name)
			c.stop(name)
			c.putBack(name, old)
			c.start(name)
			c.becomesVoid(name, incarnation.Restored)
			c.undisturbed(name)
		})
	}
}

// A copy of the directory runs on another port. It becomes void, and the original keeps voting.
func TestDuplicateOfARunningVoterIsRefused(t *testing.T) {
	t.Parallel()
	c, _ := startCluster(t, votertest.Promise)
	c.initialize()
	c.introduced()
	cfg := c.nodes["w"].cfg
	c.agree()
	cfg.Dir, cfg.Listener = c.copyOf("w"), scripted.Listen(t, "copy")
	c.nodes["copy"] = &testNode{name: "copy", cfg: cfg}
	defer c.stop("copy")
	c.start("copy")
	c.becomesVoid("copy", incarnation.Duplicated)
	c.undisturbed("copy")
	if v := c.node("w").Void(); v != nil {
		t.Errorf("the original is void: %+v", v)
	}
	c.manyCommands(1)
	c.agree()
}

// While the witness doesn't answer at its address, a copy of it that calls is accepted. Its old
// connections may still work. It must not vote over them beside its copy, so they are closed, and
// it has to send a hello again.
func TestOriginalAndCopyDoNotBothVote(t *testing.T) {
	t.Parallel()
	c, _ := startCluster(t, votertest.Promise)
	c.initialize()
	c.lead("a")
	c.introduced()
	c.agree()
	a, w := c.node("a"), c.node("w").claim()
	server := c.ids["w"].ServerID
	testenv.Until(t, "a has a connection to the witness", func() bool { return calls(a, server) })
	copied := transport.Call{
		From: server, To: c.ids["a"].ServerID, Promise: votertest.Promise, Claim: w, Message: transport.Connect{},
	}
	copied.Claim.Run, copied.Claim.Nonce = w.Run+1, "of the copy"
	c.links.setCut("a", "w", true) // the address does not answer; the connections stay
	if err := (verifier{a}).Admit(copied); err != nil {
		t.Fatal(err)
	}
	if isOpen(a, server) || calls(a, server) {
		t.Error("connections with the run before are still open")
	}
	c.links.setCut("a", "w", false)
	testenv.Until(t, "a refuses the witness that was copied", func() bool {
		return strings.Contains(a.Status().Apart["w"], "restored")
	})
	testenv.Until(t, "the witness doesn't answer a any more", func() bool {
		age, ok := a.Status().Heard["w"]
		return !ok || age > votertest.Promise
	})
}

func TestVoterWithoutItsRegistryDoesNotStart(t *testing.T) {
	t.Parallel()
	c, _ := startCluster(t, votertest.Promise)
	c.initialize()
	c.agree()
	c.stop("w")
	cfg := c.nodes["w"].cfg
	path := filepath.Join(cfg.Dir, "lives.json")
	kept, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for what, spoil := range map[string]func() error{
		"lost":    func() error { return os.Remove(path) },
		"damaged": func() error { return os.WriteFile(path, kept[:len(kept)/2], 0o600) },
		"another's": func() error {
			return os.WriteFile(path, []byte(strings.Replace(string(kept), `"log":"`, `"log":"0`, 1)), 0o600)
		},
	} {
		if err := spoil(); err != nil {
			t.Fatal(err)
		}
		if _, err := Open(cfg); err == nil {
			t.Fatalf("%s: it starts", what)
		} else {
			t.Logf("%s: %v", what, err)
		}
		if err := os.WriteFile(path, kept, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	c.start("w")
	c.agree()
}

// The first version wrote no ID into the log.
func TestOpen_AssignsIDToLogOfFirstVersion(t *testing.T) {
	t.Parallel()
	c, _ := startCluster(t, votertest.Promise)
	c.initialize()
	want := c.agree()
	for _, name := range votertest.Names {
		c.stop(name)
		forgetLives(t, c.nodes[name].cfg.Dir)
	}
	for _, name := range votertest.Names {
		c.start(name)
	}
	c.introduced()
	if got := c.agree(); got.Epoch != want.Epoch {
		t.Errorf("%+v", got)
	}
}

func forgetLives(t *testing.T, dir string) {
	t.Helper()
	if err := os.Remove(filepath.Join(dir, "lives.json")); err != nil {
		t.Fatal(err)
	}
	store := openStore(t, dir)
	defer store.Close()
	if err := store.Set([]byte("kineshim.log"), nil); err != nil {
		t.Fatal(err)
	}
}

// The witness has an SD card, which wears out.
func TestWitnessWritesLittle(t *testing.T) {
	t.Parallel()
	c, _ := startSecured(t)
	path := filepath.Join(c.nodes["w"].cfg.Dir, "lives.json")
	for try := 1; ; try++ { // a busy machine may have an election, which is an event
		term := c.node("w").Term() // before the pause: an election is written a WriteDelay later
		time.Sleep(2 * registry.WriteDelay)
		before, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		if before.Size() > 1024 {
			t.Errorf("%d bytes are written for each event", before.Size())
		}
		t.Logf("%d bytes for each event", before.Size())
		time.Sleep(2 * registry.WriteDelay)
		after, err := os.Stat(path)
		switch {
		case err == nil && after.ModTime().Equal(before.ModTime()):
			return
		case err != nil || c.node("w").Term() == term || try == 5:
			t.Fatalf("an idle witness has written (%v)", err)
		}
	}
}

func openStore(t *testing.T, dir string) *raftboltdb.BoltStore {
	t.Helper()
	store, err := raftboltdb.New(raftboltdb.Options{Path: filepath.Join(dir, "raft.db")})
	if err != nil {
		t.Fatal(err)
	}
	return store
}
