package raftwitness

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/internal/health/healthcode"
	"kineshim/internal/record"
	"kineshim/internal/version"
	"kineshim/raftwitness/incarnation"
	"kineshim/raftwitness/member"
	"kineshim/raftwitness/votertest"
	"kineshim/testkit/testenv"
)

// levelOne imitates a supported version that only knows level 1.
var levelOne = &OlderVersion{
	Claims: func(c *incarnation.Claim) { c.Version, c.Level = version.Oldest, 1 },
	Decode: func(b []byte) (record.Command, error) {
		c, err := record.Decode(b)
		if err == nil && slices.Contains([]record.Kind{record.Raise, record.Migrate}, c.Kind) {
			err = record.ErrUnknownKind
		}
		return c, err
	},
}

// version restarts the voter as one of the older version, or of this one if v is nil.
func (c *testCluster) version(name string, v *OlderVersion) {
	c.t.Helper()
	c.stop(name)
	c.nodes[name].cfg.Older = v
	c.start(name)
}

// raise proposes level 2 to the leader, and returns the result.
func (c *testCluster) raise() error {
	n := c.node(c.leader())
	r, _ := n.Record()
	ctx, cancel := context.WithTimeout(context.Background(), votertest.Patience)
	defer cancel()
	return n.Propose(ctx, record.Command{Kind: record.Raise, Epoch: r.Epoch, By: "a", Level: 2})
}

// raised waits until the level is raised, for which the leader must hear from all voters.
func (c *testCluster) raised() {
	c.t.Helper()
	testenv.Until(c.t, "the level is raised", func() bool {
		err := c.raise()
		r, _ := c.node(c.leader()).Record()
		return err == nil || r.Level() == 2
	})
}

func TestVersionsMixUntilTheLevelIsRaised(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, votertest.Promise)
	for _, name := range votertest.Names {
		c.nodes[name].cfg.Older = levelOne
		c.start(name)
	}
	c.initialize()
	for _, name := range []string{"w", "b", "a"} {
		testenv.Until(t, name+" is older than the level", func() bool {
			err := c.raise()
			return errors.Is(err, record.ErrNotAllowed) && strings.Contains(err.Error(), "doesn't understand level 2")
		})
		c.version(name, nil)
		c.lead(other(c.leader()))
		c.propose(record.Command{Kind: record.Pause, By: "a"})
		c.propose(record.Command{Kind: record.Resume, By: "a"})
		c.agree()
	}
	c.stop("w")
	testenv.Until(t, "w is missed", func() bool {
		age, ok := c.node(c.leader()).Status().Followed["w"]
		return !ok || age > raiseFresh // in a new term, it has never followed
	})
	testenv.Until(t, "a voter that is down might be older", func() bool {
		err := c.raise()
		return errors.Is(err, record.ErrNotAllowed) && strings.Contains(err.Error(), "w does not answer")
	})
	c.start("w")
	c.raised()
	if r := c.agree(); r.Level() != 2 {
		t.Errorf("level %d", r.Level())
	}
	for _, name := range votertest.Names {
		testenv.Until(t, name+" knows what all run", func() bool {
			p := c.node(name).Status().Programs
			return len(p) == 3 && p["a"].Level == record.NewestLevel && p["b"] == p["a"] && p["w"] == p["a"] &&
				p["w"].Version != ""
		})
	}
}

// isTooOld waits until the others refuse the voter because of its version.
func (c *testCluster) isTooOld(name string) {
	c.t.Helper()
	testenv.Until(c.t, name+" is refused", func() bool {
		return strings.Contains(c.node(c.leader()).Status().Apart[name], "which doesn't understand level 2")
	})
}

func TestOutdatedVoterReturnsAfterItsUpgrade(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"w", "b"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, _ := startCluster(t, votertest.Promise)
			c.initialize()
			c.lead("a")
			c.raised()
			c.agree()
			c.version(name, levelOne) // with Raise in its log
			c.isTooOld(name)
			if r, _ := c.node("a").Record(); !r.Paired() {
				t.Fatal("not paired")
			}
			c.propose(record.Command{Kind: record.Migrate, By: "a", Node: "b", ServerID: c.ids["b"].ServerID, SystemID: 8})
			c.manyCommands(snapshotThreshold)
			old := c.node(name)
			if old.Void() != nil || old.raft.AppliedIndex() != 0 {
				t.Errorf("void: %+v; it has applied entry %d", old.Void(), old.raft.AppliedIndex())
			}
			c.version(name, nil)
			if r := c.agree(); r.Level() != 2 || r.SystemID != 8 {
				t.Errorf("%+v", r)
			}
			c.sameRecord()
			testenv.Until(t, "nobody is apart", func() bool { return len(c.node(c.leader()).Status().Apart) == 0 })
		})
	}
}

var beforeOldest = &OlderVersion{Claims: func(c *incarnation.Claim) { c.Version = "0.6.0" }, Decode: record.Decode}

func TestServerBeforeOldest_IsOnlyRefusedByTheOtherServer(t *testing.T) {
	t.Parallel()
	c, _ := startCluster(t, votertest.Promise)
	c.initialize()
	c.version("w", beforeOldest)
	c.agree()

	c.version("b", beforeOldest)
	c.version("w", nil)
	testenv.Until(t, "a refuses b", func() bool { return c.node("a").Status().Exclusions["b"] == healthcode.TooOld })

	c.stop("a")
	testenv.Until(t, "b leads with the witness", func() bool { return c.node("b").LeaseLeft() > 0 })

	c.version("b", nil)
	c.start("a")
	c.agree()
	for _, name := range votertest.Names {
		if void := c.node(name).Void(); void != nil {
			t.Errorf("%s is void: %+v", name, void)
		}
	}
}

// sameRecord checks that all voters hold the record that the leader holds.
func (c *testCluster) sameRecord() {
	c.t.Helper()
	want, _ := c.node(c.leader()).Record()
	for _, name := range votertest.Names {
		if got, _ := c.node(name).Record(); mustJSON(c.t, got) != mustJSON(c.t, want) {
			c.t.Errorf("%s holds %s, not %s", name, mustJSON(c.t, got), mustJSON(c.t, want))
		}
	}
}

// The level is raised just after a voter was restarted with an older version. That voter must not
// learn about it before it can understand it.
func TestOutdatedVoterNeverSeesTheRaise(t *testing.T) {
	t.Parallel()
	c, _ := startCluster(t, votertest.Promise)
	c.initialize()
	c.lead("a")
	c.agree()
	c.version("w", levelOne)
	c.agree()
	testenv.Until(t, "a leads, and w follows", func() bool {
		c.lead("a")
		_, ok := c.node("a").Status().Followed["w"]
		return ok
	})
	a := c.node("a")
	r, _ := a.Record()
	b, err := record.Command{Kind: record.Raise, Epoch: r.Epoch, By: "a", Level: 2}.Encode()
	if err != nil {
		t.Fatal(err)
	}
	var before uint64
	testenv.Until(t, "the raise is committed, while a leads", func() bool {
		c.lead("a")
		c.agree()
		before = c.node("w").raft.LastIndex()
		// Not with Propose, which checks first whether all understand it.
		return a.raft.Apply(b, votertest.Patience).Error() == nil
	})
	c.isTooOld("w")
	c.manyCommands(3)
	if last := c.node("w").raft.LastIndex(); last != before {
		t.Errorf("w's log grew from entry %d to %d", before, last)
	}
	c.version("w", nil)
	c.agree()
	c.sameRecord()
}

// A leader that is cut off proposes to raise the level, and the others never learn about it. They
// can still go back to an older version.
func TestLostRaiseHasNoEffect(t *testing.T) {
	t.Parallel()
	c, _ := startCluster(t, votertest.Promise)
	c.initialize()
	c.agreeUnder("a")
	a := c.node("a")
	c.links.isolate("a", true)
	b, err := record.Command{Kind: record.Raise, Epoch: 1, By: "a", Level: 2}.Encode()
	if err != nil {
		t.Fatal(err)
	}
	lost := a.raft.Apply(b, votertest.Patience)
	testenv.Until(t, "a requires level 2", func() bool { return a.group.RequiredLevel() == 2 })
	c.takeover("b", time.Now())
	c.manyCommands(1)
	c.links.isolate("a", false)
	if lost.Error() == nil {
		t.Fatal("it was committed")
	}
	c.agree()
	if level := a.group.RequiredLevel(); level != 1 {
		t.Errorf("a requires level %d", level)
	}
	c.version("w", levelOne)
	c.agree()
}

func TestNewWitnessOfAnOlderVersionGetsNoVote(t *testing.T) {
	t.Parallel()
	c, _ := startCluster(t, votertest.Promise)
	c.initialize()
	c.lead("a")
	c.raised()
	c.agree()
	c.stop("w")
	id := c.replaceInRecord("w")
	c.join(id)
	c.version("w", levelOne)
	c.isTooOld("w")
	c.counts(c.ids["a"].ServerID, c.ids["b"].ServerID)
	c.version("w", nil)
	c.counts(c.ids["a"].ServerID, c.ids["b"].ServerID, id.ServerID)
	c.agree()
}

func TestRecordOfANewerLevelIsNotOpened(t *testing.T) {
	c, _ := startCluster(t, votertest.Promise)
	c.initialize()
	c.agree()
	r, _ := c.node("a").Record()
	next, err := r.Apply(record.Command{
		Kind: record.Alone, Epoch: r.Epoch, By: "a", Node: "a", ServerID: member.NewServerID("a"),
	})
	if err != nil {
		t.Fatal(err)
	}
	next.RaisedTo = record.NewestLevel + 1
	c.stop("a")
	id, err := c.ids["a"].Enrol(&next, "a", func(string) string { return "" })
	if err != nil {
		t.Fatal(err)
	}
	c.join(id)
	cfg := c.nodes["a"].cfg
	if err := makeLog(cfg.Dir, id, next, 9, 99, votertest.Log("a")); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		n, err := Open(cfg)
		if err == nil {
			t.Fatal("it was opened")
		}
		if want := fmt.Sprintf("is at level %d", record.NewestLevel+1); !strings.Contains(err.Error(), want) ||
			!strings.Contains(err.Error(), filepath.Base(cfg.Dir)) {
			t.Errorf("%v, %v", n, err)
		}
	}
}
