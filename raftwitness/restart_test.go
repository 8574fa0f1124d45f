package raftwitness

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kineshim/internal/record"
	"kineshim/raftwitness/election"
	"kineshim/raftwitness/member"
	"kineshim/raftwitness/votertest"
	"kineshim/raftwitness/votertest/scripted"

	"github.com/google/go-cmp/cmp"

	"kineshim/testkit/testenv"
)

func TestRecordSurvivesARestartOfAllVoters(t *testing.T) {
	t.Parallel()
	c, _ := startCluster(t, votertest.Promise)
	c.initialize()
	want := c.agree()
	for _, name := range votertest.Names {
		c.stop(name)
	}
	for _, name := range votertest.Names {
		c.start(name)
	}
	if d := cmp.Diff(want, c.agree()); d != "" {
		t.Error(d)
	}
}

// manyCommands commits n commands.
func (c *testCluster) manyCommands(n int) {
	c.t.Helper()
	for i := range n {
		kind := record.Pause
		if r, _ := c.node(c.leader()).Record(); r.Paused {
			kind = record.Resume
		}
		c.propose(record.Command{Kind: kind, By: "a", Why: fmt.Sprint(i)})
	}
}

func TestSnapshotKeepsTheRecord(t *testing.T) {
	t.Parallel()
	c, _ := startCluster(t, votertest.Promise)
	c.initialize()
	c.lead("a")
	c.agree()
	c.stop("w")
	c.manyCommands(snapshotThreshold + 10)
	for _, name := range []string{"a", "b"} {
		if err := c.node(name).raft.Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
		if first, err := c.node(name).store.FirstIndex(); err != nil || first < 100 {
			t.Fatalf("the log of %s begins at %d: nothing was dropped (%v)", name, first, err)
		}
	}
	c.start("w") // the others' logs don't go back far enough, so it gets the snapshot
	want := c.agree()
	if n := len(want.History); n != 200 {
		t.Errorf("%d events", n)
	}
	if w, _ := c.node("w").Record(); cmp.Diff(want, *w) != "" {
		t.Error(cmp.Diff(want, *w))
	}
	for _, name := range votertest.Names {
		c.stop(name)
	}
	for _, name := range votertest.Names {
		c.start(name)
		r, _ := c.node(name).Record()
		if name != "w" && !r.Initialized() {
			t.Errorf("%s starts with an empty record though it has a snapshot", name)
		}
	}
	if d := cmp.Diff(want, c.agree()); d != "" {
		t.Error(d)
	}
	c.manyCommands(2)
}

// The other data node needs the witness's vote. But the witness has restarted, and forgotten its
// promise.
func TestRestartedWitnessIsSilentForOnePromise(t *testing.T) {
	t.Parallel()
	c, _ := startCluster(t, votertest.Promise)
	c.initialize()
	c.lead("a")
	c.agree()
	c.links.setCut("a", "b", true)
	testenv.Until(t, "b campaigns in vain", func() bool { return c.node("b").raft.State().String() == "Candidate" })
	stop := c.watchLeases()
	c.stop("w")
	c.links.setCut("a", "w", true)
	started := election.BootTime()
	c.start("w")
	c.takeover("b", time.Now())
	if d := election.BootTime() - started; d < votertest.Promise {
		t.Errorf("the witness voted %v after its start, and may have promised to refuse for %v before", d, votertest.Promise)
	}
	if _, found := stop(); found != "" {
		t.Error(found)
	}
}

func TestVoterWithoutItsLogDoesNotStart(t *testing.T) {
	t.Parallel()
	c, _ := startCluster(t, votertest.Promise)
	c.initialize()
	c.agree()
	c.stop("w")
	cfg := c.nodes["w"].cfg
	log := filepath.Join(cfg.Dir, "raft.db")
	kept, err := os.ReadFile(log)
	if err != nil {
		t.Fatal(err)
	}
	refused := func(cfg Config, want string) {
		t.Helper()
		if _, err := Open(cfg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	if err := os.Remove(log); err != nil {
		t.Fatal(err)
	}
	refused(cfg, "must be re-enrolled")
	if err := os.WriteFile(log, nil, 0o600); err != nil { // cut short by a power loss
		t.Fatal(err)
	}
	refused(cfg, "must be re-enrolled")
	if err := os.WriteFile(log, []byte(strings.Repeat("rubbish!", 4096)), 0o600); err != nil {
		t.Fatal(err)
	}
	refused(cfg, "open the Raft log")

	if err := os.WriteFile(log, kept, 0o600); err != nil {
		t.Fatal(err)
	}
	again := cfg
	again.Identity.ServerID = member.NewServerID("w")
	again.Identity.Peers = append([]member.Peer(nil), again.Identity.Peers...)
	again.Identity.Peers[2].ServerID = again.Identity.ServerID
	refused(again, "belongs to voter "+cfg.Identity.ServerID)

	c.start("w") // the log is back
	c.agree()
}

func TestDirectoryInUseIsReported(t *testing.T) {
	t.Parallel()
	c, leader := startCluster(t, votertest.Promise)
	cfg := c.nodes[leader].cfg
	cfg.Listener = scripted.Listen(t, "second")
	if _, err := Open(cfg); err == nil || !strings.Contains(err.Error(), "another process holds it") {
		t.Error(err)
	}
}

func TestVoterWithAnInvalidIdentityDoesNotStart(t *testing.T) {
	for name, spoil := range map[string]func(*member.Identity){
		"no server ID":                          func(id *member.Identity) { id.ServerID = "" },
		"a heartbeat timeout that is too short": func(id *member.Identity) { id.Promise = time.Millisecond },
		"two voters":                            func(id *member.Identity) { id.Peers = id.Peers[:2] },
		"not one of the voters":                 func(id *member.Identity) { id.ServerID = "b-other" },
	} {
		id := votertest.Identities(votertest.Promise, map[string]string{"a": "h1:1", "b": "h2:1", "w": "h3:1"})["b"]
		spoil(&id)
		if _, err := Open(Config{Dir: t.TempDir(), Identity: id}); err == nil {
			t.Errorf("opened with %s", name)
		}
	}
}
