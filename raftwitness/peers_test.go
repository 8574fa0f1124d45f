package raftwitness

import (
	"testing"

	"kineshim/raftwitness/votertest"
	"kineshim/testkit/testenv"
)

// Two machines have swapped their addresses, or an operator has mistaken one for the other. The
// enrollment still has the right address.
func TestDial_TriesNextAddressAfterWrongVoter(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, votertest.Promise)
	for name, other := range map[string]string{"a": "b", "b": "a"} {
		wrong := votertest.Peer(t, c.ids[name], other).Raft
		c.nodes[name].cfg.Address = func(of string) string {
			if of == "w" {
				return wrong
			}
			return ""
		}
	}
	for _, name := range votertest.Names {
		c.start(name)
	}
	testenv.Until(t, "the witness follows", func() bool {
		_, follows := c.node(c.leader()).Status().Followed["w"]
		return follows
	})
}

// The configuration has an address that is out of date. A voter that has no record yet, as in a new
// cluster or on a machine that replaces another, tries that of its enrollment too.
func TestVoterWithoutARecordTriesAllAddresses(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, votertest.Promise)
	for _, name := range []string{"a", "b"} {
		c.nodes[name].cfg.Address = func(string) string { return "127.0.0.1:1" } // nobody listens there
	}
	for _, name := range votertest.Names {
		c.start(name)
	}
	testenv.Until(t, "all follow", func() bool {
		s := c.node(c.leader()).Status()
		return len(s.Followed) == len(votertest.Names)-1
	})
}
