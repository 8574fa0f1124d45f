package cutover

import (
	"context"
	"errors"
	"testing"

	"kineshim/failover/datanode"
	pb "kineshim/proto"
)

// countedCleanups counts the calls of CleanSource.
type countedCleanups struct {
	datanode.Copies
	calls, sessions int
	err             error
}

func (c *countedCleanups) CleanSource(context.Context) (int, error) {
	c.calls++
	return c.sessions, c.err
}

func TestSource_CleansUntilNothingCanBeLeft(t *testing.T) {
	f, copies := migratable(), new(countedCleanups)
	f.Copies = copies
	primary := source{node: f.Node}
	expect := func(when string, want int) {
		t.Helper()
		copies.calls = 0
		primary.clean(t.Context())
		if copies.calls != want {
			t.Errorf("%s: %d cleanups, want %d", when, copies.calls, want)
		}
	}
	expect("in a new epoch", 1)
	expect("without an upgrade", 0)

	f.S.Peer.Last, f.S.Peer.Refused = &pb.NodeState{UpgradingTo: 17}, true
	copies.err = errors.New("too many connections")
	expect("after a copy that began and died between two checks", 1)

	copies.sessions, copies.err = 1, nil
	expect("after a failure", 1)

	copies.sessions = 0
	expect("after a session was terminated", 1)
	expect("while the standby stays down", 0)
}
