package raftwitness

import (
	"errors"
	"fmt"

	"kineshim/internal/record"
	"kineshim/raftwitness/incarnation"
)

// Record returns the cluster record as applied on this voter, and the last applied log index.
// Callers must not modify the record.
func (n *Node) Record() (*record.Record, uint64) {
	a := n.fsm.state.Load()
	return &a.Record, a.Index
}

// Changes returns a channel that gets a value after each change of the record or of the leadership,
// until stop is called.
func (n *Node) Changes() (c <-chan struct{}, stop func()) {
	w := make(chan struct{}, 1)
	n.mu.Lock()
	n.waiters[w] = struct{}{}
	n.mu.Unlock()
	return w, func() {
		n.mu.Lock()
		delete(n.waiters, w)
		n.mu.Unlock()
	}
}

// wake notifies all subscribers of Changes.
func (n *Node) wake() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for c := range n.waiters {
		select {
		case c <- struct{}{}:
		default:
		}
	}
}

// beforeApply stores how far the log is committed, so that a restarted voter knows it without a leader.
//
// A change of voters must be on disk first. So must this node's going solo: it then acknowledges writes
// alone, and after a crash needs the event to see a split. Its promotion is written in the background,
// since PostgreSQL's takes longer.
func (n *Node) beforeApply(index uint64, old, next *record.Record) {
	isPrimary, isNewEpoch := next.Primary == n.cfg.Identity.Name, next.Epoch != old.Epoch
	goesSolo := isPrimary && !isNewEpoch && old.Paired() && next.Solo()
	changesVoters := next.Incarnation != old.Incarnation

	isNews := n.registry.Applies(index, changesVoters || goesSolo)
	if isNews && isPrimary && isNewEpoch {
		n.registry.Hurry()
	}
}

// recordChanged acts on a new record: voters that it excludes lose their connections and promises.
func (n *Node) recordChanged() {
	if !n.ready.Load() {
		return // loadState calls it again
	}
	n.group.DisconnectCallers(n.replaced)
	n.lease.Forget(n.replaced)
	if r, _ := n.Record(); r.Level() > record.NewestLevel {
		// This can't happen: no voter that knows the level talks to this one. After a restart,
		// loadState refuses the record.
		panic(fmt.Sprintf("the cluster record is at level %d, which this version doesn't understand", r.Level()))
	} else if r.Level() > n.group.RequiredLevel() { // it came in a snapshot
		n.requireLevel()
	}
	n.checkSelf()
	n.histories.forgetEndedSplit()
	n.wake()
}

// checkSelf voids this voter if its own record excludes it: it may have voted for that change.
func (n *Node) checkSelf() {
	if r := (*incarnation.Refusal)(nil); errors.As(n.refuseNonVoter(n.cfg.Identity.ServerID), &r) {
		n.setVoid(r.Breach, r.Why, n.cfg.Identity.ServerID)
	}
}
