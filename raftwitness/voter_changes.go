package raftwitness

import (
	"context"
	"errors"
	"slices"
	"time"

	"kineshim/internal/record"
	"kineshim/internal/timers"

	"github.com/hashicorp/raft"
)

const (
	// alignEvery is how often a leader compares Raft's voters with the record's.
	alignEvery = 500 * time.Millisecond
	// alignTimeout limits one change of Raft's voters.
	alignTimeout = 5 * time.Second
	// recentContact is how recently a new voter must have connected in order to be added. It calls
	// every second until then.
	recentContact = 5 * time.Second
)

// align reconciles Raft's configuration with the record, one change at a time, while this data node
// leads. If it crashes, the next leader continues. Voters that the record doesn't name are removed
// first. A new one is added once it has called, because from then on it counts for a majority.
func (n *Node) align(ctx context.Context) {
	if n.cfg.Identity.Role == record.Witness { // it hands its leadership over
		return
	}
	changes, stop := n.Changes()
	defer stop()
	t := timers.NewTicker(alignEvery)
	defer t.Stop()

	for step := n.alignOnce; ; {
		select {
		case <-ctx.Done():
			return
		case <-changes:
		case <-t.C:
		}
		if n.raft.State() != raft.Leader || n.barrierTerm.Load() != n.raft.CurrentTerm() || n.registry.Void() != nil {
			continue
		}

		// Raft never answers for a change that it was applying when it was shut down.
		err := await(ctx, step)
		if err == nil {
			step = n.alignOnce
			continue
		}

		step = n.rewriteConfiguration
		if ctx.Err() == nil && !errors.Is(err, raft.ErrNotLeader) {
			n.cfg.Log.Warn("can't update Raft's voters to match the cluster record; retrying", "error", err)
		}
	}
}

// rewriteConfiguration appends the unchanged configuration to the log. hashicorp/raft adopts a change
// even if it has failed to store it, as on a full disk. The change would then seem done, but the other
// voters would never learn of it.
func (n *Node) rewriteConfiguration() error {
	self := n.cfg.Identity.ServerID
	return n.raft.AddVoter(raft.ServerID(self), raft.ServerAddress(self), 0, alignTimeout).Error()
}

// alignOnce makes one change, if one is due.
func (n *Node) alignOnce() error {
	f := n.raft.GetConfiguration()
	if err := f.Error(); err != nil {
		return err
	}
	r, _ := n.Record()
	if !r.Initialized() {
		return nil
	}
	for _, s := range f.Configuration().Servers {
		if _, ok := r.Voter(string(s.ID)); !ok {
			n.cfg.Log.Info("removing a voter", "server", s.ID)
			return n.raft.RemoveServer(s.ID, f.Index(), alignTimeout).Error()
		}
	}
	for _, m := range n.notJoined(f.Configuration()) {
		n.mu.Lock()
		called := time.Since(n.called[m.ServerID]) < recentContact
		n.mu.Unlock()
		if called {
			n.cfg.Log.Info("adding a voter", "server", m.ServerID)
			return n.raft.AddVoter(raft.ServerID(m.ServerID), raft.ServerAddress(m.ServerID), f.Index(), alignTimeout).Error()
		}
	}
	return nil
}

// notJoined are the voters of the record that Raft doesn't count yet.
func (n *Node) notJoined(c raft.Configuration) []record.Member {
	r, _ := n.Record()
	var ms []record.Member
	for _, m := range r.Voters() {
		if !slices.ContainsFunc(c.Servers, func(s raft.Server) bool { return string(s.ID) == m.ServerID }) {
			ms = append(ms, m)
		}
	}
	return ms
}
