package raftwitness

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"kineshim/internal/pki"
	"kineshim/internal/record"
	"kineshim/internal/timers"
	"kineshim/raftwitness/incarnation"
	"kineshim/raftwitness/transport"

	"github.com/hashicorp/raft"
)

const (
	// The backoff between attempts to reach a voter that doesn't respond.
	announceMinDelay, announceMaxDelay = 200 * time.Millisecond, 5 * time.Second
	// announceRetryDelay applies while the leader has not added this voter yet.
	announceRetryDelay = time.Second
	// sendTimeout limits the TCP and TLS handshakes of one attempt: two round trips and a lost packet.
	sendTimeout = 2 * time.Second
)

// announceTo returns a task that introduces this voter to the others with the role, until ctx is done.
// Otherwise the witness and the standby might first meet after the primary, which knew both, has failed.
// A data node calls again whenever it has news. It also notifies members that the operator has abandoned.
//
// Each role has its own task, so that a server that is down doesn't delay the calls to the witness.
func (n *Node) announceTo(role record.Role) func(context.Context) {
	return func(ctx context.Context) {
		met := map[string]news{}
		changes, stop := n.Changes()
		defer stop()

		for pause := announceMinDelay; ctx.Err() == nil; {
			var again <-chan time.Time
			if n.registry.Void() == nil && !n.announceOnce(role, met) {
				if !n.isMember() {
					pause = announceRetryDelay // the leader waits for it
				}
				again, pause = time.After(pause), min(2*pause, announceMaxDelay)
			} else {
				pause = announceMinDelay
			}

			select {
			case <-ctx.Done():
			case <-again:
			case <-changes:
				timers.Sleep(ctx, announceMinDelay)
			}
		}
	}
}

// news is what a data node's hello tells another voter. It is zero for a witness.
type news struct {
	// statement is for the witness, and the rest for the other data node.
	statement incarnation.Known
	history   record.Mark
	witness   incarnation.RunID
}

func (n *Node) newsFor(role record.Role) (latest news) {
	claim := n.claim()
	switch {
	case role == record.Witness && claim.Statement != nil:
		latest.statement = claim.Statement.Known
	case role == record.Data && n.cfg.Identity.Role == record.Data:
		witness, _ := n.witness()
		latest.history, latest.witness = claim.History, claim.Witnesses[witness.ServerID]
	}
	return latest
}

// announceOnce reports whether all voters with the role know this one. met has the news that each server
// has received.
func (n *Node) announceOnce(role record.Role, met map[string]news) bool {
	all := true
	for _, m := range n.OtherVoters() {
		if m.Role != role {
			continue
		}

		latest := n.newsFor(role)
		if has, ok := met[m.ServerID]; ok && has == latest && n.isMember() {
			continue
		}
		if _, err := n.send(m, transport.Introduce{}); err != nil {
			n.cfg.Log.Debug("failed to announce this voter", "to", m.ServerID, "error", err)
			if errors.Is(err, pki.ErrOtherAuthority) && !n.isMember() {
				n.enrolledTooEarly(m.ServerID)
			}
			all = false
			continue
		}
		met[m.ServerID] = latest
		all = all && n.isMember()
	}

	r, _ := n.Record()
	for _, m := range r.Members {
		_, notified := met[m.ServerID]
		if !m.Lost || m.Role != role || notified || n.cfg.Identity.Role != record.Data {
			continue
		}
		if _, err := n.send(m, transport.GiveUp{Why: lostBecause(r)}); err != nil {
			all = false
			continue
		}
		met[m.ServerID] = news{}
		n.cfg.Log.Warn("notified a member that it was abandoned", "server", m.ServerID)
	}
	return all
}

// enrolledTooEarly reports that this voter can't join: the certificate of the server that it called
// shows that the cluster renewed its CA after this voter's enrollment file was created.
func (n *Node) enrolledTooEarly(server string) {
	why := "the cluster has renewed its certificates since this member's enrollment file was created; " +
		incarnation.Wiped.Remedy(n.cfg.Identity.Self().Member)
	n.mu.Lock()
	last, said := n.complained[server]
	loud := !said || time.Since(last) > refusalLogInterval
	if loud {
		n.complained[server] = time.Now()
	}
	n.refusals[server] = refused{why: why, at: time.Now()}
	n.mu.Unlock()
	if loud {
		n.cfg.Log.Error("this member can't join", "server", server, "why", why)
	}
}

// send sends the message to the member and returns its verified reply. It opens a new connection if it
// can, on which both voters present their current certificates.
func (n *Node) send(m record.Member, message transport.Message) (transport.Reply, error) {
	return n.sendBy(transport.Direct, m, message)
}

func (n *Node) sendBy(route transport.Route, m record.Member, message transport.Message) (transport.Reply, error) {
	address, ok := n.addressOf(m)
	if !ok {
		return transport.Reply{}, fmt.Errorf("no address for %s", m.Name)
	}
	return n.group.Call(route, m.ServerID, address, sendTimeout, message)
}

// isMember reports whether this voter votes in the newest Raft configuration that it knows.
func (n *Node) isMember() bool { return n.votes(n.cfg.Identity.ServerID) }

// votes reports whether the server votes in the newest Raft configuration that this voter knows.
func (n *Node) votes(server string) bool {
	f := n.raft.GetConfiguration()
	return f.Error() == nil && slices.ContainsFunc(f.Configuration().Servers, func(s raft.Server) bool {
		return string(s.ID) == server
	})
}
