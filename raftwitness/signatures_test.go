package raftwitness

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"kineshim/internal/record"
	"kineshim/raftwitness/member"
	"kineshim/raftwitness/votertest"

	"github.com/hashicorp/raft"

	"kineshim/testkit/testenv"
)

// raiseTo raises the level of the record step by step.
func (c *testCluster) raiseTo(level uint32) {
	c.t.Helper()
	for next := uint32(2); next <= level; next++ {
		testenv.Until(c.t, "the level is raised", func() bool {
			n := c.node(c.leader())
			r, _ := n.Record()
			return r.Level() >= next || n.Propose(votertest.Timeout(c.t, votertest.Patience),
				record.Command{Kind: record.Raise, Epoch: r.Epoch, By: "a", Level: next}) == nil
		})
	}
	c.agree()
}

// thief is someone with a witness's key, whose program leads in whichever term it likes.
type thief struct {
	*testCluster
	term uint64
}

// appends offers the entry after the last one of the data node, and returns what that says.
func (s *thief) appends(to string, l raft.Log) string {
	n, server := s.node(to), s.ids[to].ServerID
	l.Term = s.term
	var last raft.Log
	if err := n.store.GetLog(n.raft.LastIndex(), &last); err != nil {
		s.t.Fatal(err)
	}
	if l.Index == 0 {
		l.Index = last.Index + 1
	}
	req := raft.AppendEntriesRequest{
		RPCHeader: s.header(), Term: s.term, PrevLogEntry: l.Index - 1, PrevLogTerm: last.Term, Entries: []*raft.Log{&l},
	}

	wire := s.node("w").voter.NetworkTransport // an honest voter sends nothing unless it leads
	if err := wire.AppendEntries(raft.ServerID(server), raft.ServerAddress(server), &req,
		&raft.AppendEntriesResponse{}); err != nil {
		return err.Error()
	}
	return "taken"
}

func (s *thief) header() raft.RPCHeader {
	id := []byte(s.ids["w"].ServerID)
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: id, Addr: id}
}

// installs offers a snapshot with the record to the data node, and returns what that says.
func (s *thief) installs(to string, r record.Record, voters raft.Configuration) string {
	index, server := s.node(to).raft.LastIndex()+100, s.ids[to].ServerID
	content, err := json.Marshal(applied{index, r})
	if err != nil {
		s.t.Fatal(err)
	}
	req := raft.InstallSnapshotRequest{RPCHeader: s.header(), SnapshotVersion: 1, Term: s.term, LastLogIndex: index,
		LastLogTerm: s.term, Size: int64(len(content)),
		Configuration: raft.EncodeConfiguration(voters), ConfigurationIndex: index}
	if err := s.node("w").voter.InstallSnapshot(raft.ServerID(server), raft.ServerAddress(server), &req,
		&raft.InstallSnapshotResponse{}, bytes.NewReader(content)); err != nil {
		return err.Error()
	}
	return "taken"
}

func TestStolenWitnessKeyCanNotChangeTheRecord(t *testing.T) {
	t.Parallel()
	c, _ := startSecured(t)
	c.raiseTo(record.SignedLog)
	before := c.agree()
	encode := func(cmd record.Command) []byte {
		cmd.Epoch = before.Epoch
		b, err := cmd.Encode()
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	onlyWitness := raft.Configuration{Servers: []raft.Server{{
		ID: raft.ServerID(c.ids["w"].ServerID), Address: raft.ServerAddress(c.ids["w"].ServerID),
	}}}
	alone := encode(record.Command{Kind: record.Alone, By: "b", Node: "b", ServerID: member.NewServerID("b")})
	pause := encode(record.Command{Kind: record.Pause, By: "a"})
	c.propose(record.Command{Kind: record.Pause, By: "a"})
	c.propose(record.Command{Kind: record.Resume, By: "a"})
	before = c.agree()
	var genuine raft.Log // which the witness keeps with its signature
	w := c.node("w")
	if err := w.store.GetLog(w.raft.LastIndex(), &genuine); err != nil || len(genuine.Extensions) == 0 {
		t.Fatalf("the witness has no signature with entry %d: %v", genuine.Index, err)
	}
	s := &thief{c, c.node("a").Term()}
	forged := before.Clone()
	forged.Members = slices.Clone(before.Members)
	forged.Members[0].ServerID = member.NewServerID("a")
	for _, name := range []string{"a", "b"} {
		for what, l := range map[string]raft.Log{
			"a command":              {Type: raft.LogCommand, Data: alone},
			"a command, signed by w": {Type: raft.LogCommand, Data: alone, Extensions: mustSign(t, c.node("w"), alone)},
			"a genuine entry again":  {Type: raft.LogCommand, Data: genuine.Data, Extensions: genuine.Extensions},
			"another command":        {Type: raft.LogCommand, Data: pause, Extensions: genuine.Extensions},
			"a list of voters":       {Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(onlyWitness)},
		} {
			s.term++
			if says := s.appends(name, l); !strings.Contains(says, "is not from a data node") {
				t.Errorf("%s from a witness's key, says %s: %s", what, name, says)
			}
		}
		s.term++
		if says := s.appends(name, raft.Log{
			Type: raft.LogNoop, Index: c.node(name).raft.CommitIndex(),
		}); !strings.Contains(says, "is committed here with different content") {
			t.Errorf("an empty entry in place of a committed one, says %s: %s", name, says)
		}
		if says := s.installs(name, forged, onlyWitness); !strings.Contains(says, "is not from a data node") {
			t.Errorf("a snapshot from a witness's key, says %s: %s", name, says)
		}
	}
	c.propose(record.Command{Kind: record.Pause, By: "a"})
	if r := c.agree(); r.Incarnation != before.Incarnation || r.Epoch != before.Epoch || !r.Paused {
		t.Errorf("the record is %+v", r)
	}
}

func mustSign(t *testing.T, n *Node, message []byte) []byte {
	t.Helper()
	b, err := n.cfg.Credentials.Sign(message)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// a recorded something that only the witness has, and died. b must learn it from the witness.
func TestWitness_ForwardsSignedEntries(t *testing.T) {
	t.Parallel()
	for name, level := range map[string]uint32{"first level": 1, "signed log": record.SignedLog} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, _ := startSecured(t)
			c.raiseTo(level)
			c.lead("a")
			c.links.isolate("b", true)
			r, _ := c.node("a").Record()
			if err := c.node("a").Propose(votertest.Timeout(t, votertest.Patience),
				record.Command{Kind: record.Solo, Epoch: r.Epoch, By: "a"}); err != nil {
				t.Fatal(err)
			}
			c.stop("a")
			c.links.isolate("b", false)
			testenv.Until(t, "b knows that it isn't in sync", func() bool {
				r, _ := c.node("b").Record()
				return r.Solo()
			})
			c.lead("b")
		})
	}
}
