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

// announce introduces this voter to each of the others once per run, until ctx is done. Otherwise
// the witness and the standby might first meet after the primary, which knew both, has failed. A
// data node calls the witness again whenever its statement changes. It also notifies members that
// the operator has abandoned.
func (n *Node) announce(ctx context.Context) {
	met := map[string]incarnation.Known{}
	changes, stop := n.Changes()
	defer stop()
	pause := announceMinDelay
	for ctx.Err() == nil {
		var again <-chan time.Time
		if n.registry.Void() == nil && !n.announceOnce(met) {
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

// announceOnce reports whether all voters know this one. met maps each server to the statement that
// it has received; the value is empty for a data node, which needs none.
func (n *Node) announceOnce(met map[string]incarnation.Known) bool {
	all := true
	r, _ := n.Record()
	for _, p := range n.peers() {
		var states incarnation.Known
		if s := n.claim().Statement; s != nil && p.Role == record.Witness {
			states = s.Known
		}
		has, ok := met[p.ServerID]
		if p.ServerID == n.cfg.Identity.ServerID || ok && has == states && n.isMember() {
			continue
		}
		if _, err := n.send(p.Member, transport.Introduce{}); err != nil {
			n.cfg.Log.Debug("failed to announce this voter", "to", p.ServerID, "error", err)
			if errors.Is(err, pki.ErrOtherAuthority) && !n.isMember() {
				n.enrolledTooEarly(p.ServerID)
			}
			all = false
			continue
		}
		met[p.ServerID] = states
		all = all && n.isMember()
	}
	for _, m := range r.Members {
		if _, ok := met[m.ServerID]; !m.Lost || ok || n.cfg.Identity.Role != record.Data {
			continue
		}
		if _, err := n.send(m, transport.GiveUp{Why: lostBecause(r)}); err != nil {
			all = false
			continue
		}
		met[m.ServerID] = incarnation.Known{}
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
