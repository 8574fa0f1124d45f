package raftwitness

import (
	"errors"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"kineshim/raftwitness/votertest"

	"github.com/hashicorp/raft"

	"kineshim/testkit/testenv"
)

// flakyStore is a store whose disk is full now and then.
type flakyStore struct {
	raft.StableStore
	full atomic.Bool
}

func (f *flakyStore) SetUint64(key []byte, value uint64) error {
	if f.full.Load() {
		return syscall.ENOSPC
	}
	return f.StableStore.SetUint64(key, value)
}

// A witness with a full disk grants no votes, but keeps running. Once there is free space, it votes
// again.
func TestWitnessWithFullDiskDoesNotVote(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, votertest.Promise)
	disk := &flakyStore{}
	c.nodes["w"].cfg.disk = func(s raft.StableStore) raft.StableStore {
		disk.StableStore = s
		return disk
	}
	for _, name := range votertest.Names {
		c.start(name)
	}
	c.lead("a")
	w := c.node("w")
	disk.full.Store(true)
	c.lead("b") // in a new term, which w cannot store
	testenv.Until(t, "w waits for its disk", w.stable.Stuck)
	c.stop("a")
	time.Sleep(votertest.Promise)
	votertest.Steadily(t, "nobody leads without the vote of w", 3*votertest.Promise, func() bool {
		return c.node("b").LeaseLeft() == 0
	})
	disk.full.Store(false)
	if leader := c.leader(); leader != "b" {
		t.Errorf("%s leads", leader)
	}
	c.start("a")
	c.lead("a")
	disk.full.Store(true)
	c.lead("b")
	testenv.Until(t, "w waits for its disk", w.stable.Stuck)
	n := c.nodes["w"]
	n.cancel()
	select {
	case <-n.stopped:
		if !errors.Is(n.runError, ErrDisk) {
			t.Errorf("stopped: %v", n.runError)
		}
	case <-time.After(votertest.Patience):
		t.Error("a voter that waits for its disk cannot be stopped")
	}
	disk.full.Store(false) // Raft stops and closes its files
	n.Node = nil
}
