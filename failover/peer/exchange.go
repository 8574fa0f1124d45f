// Package peer exchanges states with the other data node, ten times a second and at each change.
package peer

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"kineshim/failover/datanode"
	"kineshim/failover/decide"
	"kineshim/failover/report"
	"kineshim/failover/state"
	"kineshim/internal/timers"
	pb "kineshim/proto"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"
)

const (
	// retryAfter is the pause after a failed exchange, unless the connection was refused. When a
	// process exits, its connections break first, and only then does its port refuse new ones.
	retryAfter = 20 * time.Millisecond
	// exchangeTimeout limits one exchange; the next one uses the same connection.
	exchangeTimeout = 400 * time.Millisecond
)

// Run exchanges states until ctx is done.
func Run(ctx context.Context, n *datanode.Node) {
	t := time.NewTimer(state.ExchangeEvery)
	defer t.Stop()
	for pushed := true; ; {
		next := time.Now().Add(timers.Align(state.ExchangeEvery))
		if (pushed || !otherInitiates(n)) && !Exchange(ctx, n) {
			next = time.Now().Add(retryAfter)
		}
		t.Reset(max(0, time.Until(next)))
		select {
		case <-ctx.Done():
			return
		case <-t.C:
			pushed = false
		case <-n.Push:
			pushed = true
		}
	}
}

// otherInitiates reports that this node need not send a request: while all is calm, only the one
// whose name sorts first does, and both learn the same from it. But a new leader needs a response of
// its own; see decide.Peer.SinceLeader. With a short heartbeat timeout, both always send: the other
// one would count as silent before this one noticed that a request was lost.
func otherInitiates(n *datanode.Node) bool {
	if n.Self < n.Other || !n.Calm.Load() || n.Timing.Silence < 3*state.ExchangeEvery {
		return false
	}
	s := n.State()
	return n.Now().Sub(s.Peer.PushedAt) < state.ExchangeEvery*3/2 && s.Peer.AskedAt.After(s.Leadership.Since)
}

// WatchLink requests the other node's state as soon as the connection to it breaks, until ctx is
// done. A process that has exited closes its connections, and its port then refuses new ones.
func WatchLink(ctx context.Context, n *datanode.Node) {
	for n.PeerLink != nil {
		was := n.PeerLink.GetState()
		if !n.PeerLink.WaitForStateChange(ctx, was) {
			return
		}
		if was == connectivity.Ready {
			n.Push.Send()
		}
	}
}

// Exchange exchanges states once. It reports whether the other node's state is known: it has
// answered, or its process is not running.
func Exchange(ctx context.Context, n *datanode.Node) bool {
	asked := n.Now()
	m, err := call(ctx, n)
	if err == nil {
		if why := identityMismatch(n, m); why != "" {
			n.Log.Debug("ignoring the other node's message", "why", why)
		} else {
			receive(n, m, asked)
		}
		return true
	}
	refused := status.Code(err) == codes.Unavailable && strings.Contains(err.Error(), "connection refused")
	var was bool
	var level slog.Level
	n.Update(func(s *state.State, now time.Time) {
		p := &s.Peer
		was, p.Refused, level = p.Refused, refused, AbsenceLevel(p)
		if !p.AskedAt.After(p.RefusedAt) { // a node that is starting calls before it accepts calls
			level = slog.LevelInfo
		}
		if refused {
			p.RefusedAt = now
		}
	})
	if refused && !was {
		n.Log.Log(ctx, level, "the other node's process is not running", "phase", "detected", "node", n.Other,
			"error", err)
		n.Decide.Send()
	}
	return refused
}

// AbsenceLevel returns the level at which to log that the other node is down. That is no warning if
// it has announced its stop, or if this node has merely started first.
func AbsenceLevel(p *state.Peer) slog.Level {
	if p.Last == nil || p.Last.Leaving {
		return slog.LevelInfo
	}
	return slog.LevelWarn
}

// Serves asks the other node whether it answers clients as the primary of the epoch. If it does, no
// pending proposal can change that. Earlier messages from it don't count.
func Serves(ctx context.Context, n *datanode.Node, epoch uint64) bool {
	m, err := call(ctx, n)
	return err == nil && identityMismatch(n, m) == "" &&
		m.GateOpen && m.Epoch == epoch && decide.Role(m.Role) == decide.Primary
}

// Answer handles an exchange that the other node has initiated.
func Answer(n *datanode.Node, m *pb.NodeState) (*pb.NodeState, error) {
	if m.Node != n.Other {
		return nil, status.Errorf(codes.PermissionDenied, "this is %s; its other data node is %s, not %s",
			n.Self, n.Other, m.Node)
	}
	if why := identityMismatch(n, m); why != "" {
		return nil, status.Error(codes.PermissionDenied, why)
	}
	receive(n, m, time.Time{})
	return ownState(n), nil
}

func call(ctx context.Context, n *datanode.Node) (*pb.NodeState, error) {
	ctx, cancel := context.WithTimeout(ctx, exchangeTimeout)
	defer cancel()
	return n.Peer.Exchange(ctx, ownState(n))
}

func ownState(n *datanode.Node) *pb.NodeState {
	m := report.NodeState(n, n.View())
	if n.VIPConnections != nil {
		m.VipConnections = n.VIPConnections()
	}
	return m
}

// receive stores the other node's state. asked is when it was requested; zero if the other node
// pushed it.
func receive(n *datanode.Node, m *pb.NodeState, asked time.Time) {
	n.Update(func(s *state.State, now time.Time) {
		if !s.Peer.Foreign {
			n.Gate.Learn(m.Epoch)
		}

		changed, newRelief := s.PeerReported(m, asked, now)
		if newRelief {
			n.Log.Info("the primary asks to be relieved", "node", m.Node, "why", m.ReliefReason, "epoch", m.Epoch)
		}
		if changed {
			n.Decide.Send()
		}
	})
}

// identityMismatch returns why the sender isn't the other data node although it has that name: the
// record has another voter under it. "": it is the right one.
func identityMismatch(n *datanode.Node, sender *pb.NodeState) string {
	rec, _ := n.Store.Record()
	m, ok := rec.Member(n.Other)
	switch {
	case !ok || sender.ServerId == "" || sender.ServerId == m.ServerID && !m.Lost:
		return ""
	case m.Lost:
		return sender.ServerId + " was declared lost: the cluster continued without it"
	}
	return sender.ServerId + " is not the voter " + m.ServerID + " of this cluster: one of the two was replaced"
}

// throttleEvery limits how often a Throttle pushes.
const throttleEvery = 10 * time.Millisecond

// Throttle pushes this node's state for frequent events: immediately, but not more often than
// throttleEvery. The zero value is ready, and safe for concurrent use.
type Throttle struct {
	last    atomic.Pointer[time.Time]
	pending atomic.Bool
}

// Push sends the signal now or soon.
func (t *Throttle) Push(push datanode.Signal) {
	send := func() {
		t.last.Store(new(time.Now()))
		push.Send()
	}
	last := t.last.Load()
	switch {
	case last == nil || time.Since(*last) >= throttleEvery:
		send()
	case !t.pending.Swap(true):
		time.AfterFunc(throttleEvery-time.Since(*last), func() {
			t.pending.Store(false)
			send()
		})
	}
}
