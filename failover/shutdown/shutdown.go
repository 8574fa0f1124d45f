// Package shutdown stops both data nodes without a failover, and keeps them stopped for a limited
// time. It implements shimctl shutdown.
//
// If the standby is in sync, the order leaves the cluster record paired, so that the cluster can
// resume with either data node:
//
//  1. The primary writes a checkpoint, and then pairs, if necessary without the witness.
//  2. It stops its agent and PostgreSQL. Its voter keeps leading, so the standby can't take over.
//  3. The standby stops. The primary's agent is gone, so it can't go solo.
//  4. The primary stops its voter.
//
// Safety doesn't depend on the order: any other is a failure that the cluster handles anyway. So
// each wait has a limit, after which the node stops regardless.
//
// Nothing is stored. The process keeps running, or systemd would restart it, and starts the node
// again when the time is up. A new process starts as after a power cut.
package shutdown

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"kineshim/internal/timers"
	pb "kineshim/proto"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	// MinDuration and MaxDuration limit how long the nodes stay stopped.
	MinDuration, MaxDuration = time.Second, 24 * time.Hour
	// checkpointTimeout limits the primary's checkpoint, because the battery is running out.
	checkpointTimeout = 10 * time.Second
	// peerTimeout limits a wait for the other node: its checkpoint, its pairing, and PostgreSQL's
	// shutdown.
	peerTimeout = checkpointTimeout + 25*time.Second
	// silentFor is how long the other node may fail to respond before it counts as down.
	silentFor = time.Second
	// exchangeEvery is the pause between exchanges during a wait.
	exchangeEvery = 20 * time.Millisecond
)

// Config connects a Coordinator to its node.
type Config struct {
	// Self is this node's name.
	Self     string
	Voter    Voter
	Peer     pb.ShutdownPeerClient
	Postgres Postgres
	// Pair tries for a few seconds to pair the record, and keeps it paired until the agent stops.
	Pair func()
	// Heartbeat is called at least once a second during each wait, for systemd's watchdog.
	Heartbeat func()
	Log       *slog.Logger
}

// Coordinator is one node's part in one shutdown. Once Begun is closed, the node calls AwaitTurn,
// stops its agent, calls AgentStopped, stops the rest, and calls Hold.
type Coordinator struct {
	cfg   Config
	begun chan struct{}

	mu               sync.Mutex // guards the fields below
	until            time.Time  // zero until the shutdown begins
	operator         string
	primary, stopped bool
	otherStopped     bool
	// own and other are what the nodes' records said when they had stopped.
	own, other outcome
}

// New returns a coordinator whose shutdown hasn't begun.
func New(cfg Config) *Coordinator { return &Coordinator{cfg: cfg, begun: make(chan struct{})} }

// Begun is closed when an operator or the other node has requested a shutdown.
func (c *Coordinator) Begun() <-chan struct{} { return c.begun }

// HasBegun reports whether Begun is closed.
func (c *Coordinator) HasBegun() bool {
	select {
	case <-c.begun:
		return true
	default:
		return false
	}
}

// begin does nothing if the shutdown has begun, or is already over. Otherwise two nodes could keep
// stopping each other.
func (c *Coordinator) begin(s *pb.ShutdownState) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.HasBegun() || s.GetStartsInMs() <= 0 {
		return
	}
	d := time.Duration(min(s.GetStartsInMs(), MaxDuration.Milliseconds())) * time.Millisecond
	rec, _ := c.cfg.Voter.Record()
	c.until, c.operator, c.primary = time.Now().Add(d), s.GetOperator(), rec.Primary == c.cfg.Self
	c.cfg.Log.Warn("shutting the cluster down", "operator", c.operator, "startsAgainIn", d)
	close(c.begun)
}

func (c *Coordinator) state() *pb.ShutdownState {
	c.mu.Lock()
	defer c.mu.Unlock()
	return &pb.ShutdownState{StartsInMs: max(0, time.Until(c.until).Milliseconds()), Operator: c.operator,
		Primary: c.primary, Stopped: c.stopped, Begun: c.HasBegun(), Epoch: c.own.epoch, MustReturn: c.own.mustReturn}
}

// note records the other node's state, and returns whether it has ever reported that it stopped.
func (c *Coordinator) note(other *pb.ShutdownState) (stopped bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.HasBegun() && other.GetStopped() {
		c.otherStopped, c.other = true, outcome{epoch: other.GetEpoch(), mustReturn: other.GetMustReturn()}
	}
	return c.otherStopped
}

func (c *Coordinator) exchange(ctx context.Context, own *pb.ShutdownState) (*pb.ShutdownState, error) {
	ctx, cancel := context.WithTimeout(ctx, silentFor)
	defer cancel()
	return c.cfg.Peer.Exchange(ctx, own)
}

// AwaitTurn returns when this node may stop its agent.
func (c *Coordinator) AwaitTurn() {
	if !c.state().GetPrimary() {
		c.awaitPeer(func(other *pb.ShutdownState) bool { return !other.GetPrimary() })
		return
	}

	// A primary is only stopped by an immediate shutdown. This leaves it little to replay.
	ctx, cancel := context.WithTimeout(context.Background(), checkpointTimeout)
	defer cancel()
	if err := c.cfg.Postgres.Checkpoint(ctx); err != nil {
		c.cfg.Log.Warn("checkpoint failed: PostgreSQL's next start may take longer", "error", err)
	}

	// This comes last: while it is paired without the witness, the primary can't outlive its standby.
	c.cfg.Pair()
}

// AgentStopped returns when this node may stop its voter: immediately, if no shutdown has begun.
func (c *Coordinator) AgentStopped() {
	own := c.readOutcome()
	c.mu.Lock()
	c.stopped, c.own = true, own
	c.mu.Unlock()

	if c.HasBegun() {
		c.awaitPeer(func(*pb.ShutdownState) bool { return false })
	}
}

// awaitPeer exchanges states until the other node has stopped, is down, or reports what is enough.
func (c *Coordinator) awaitPeer(enough func(*pb.ShutdownState) bool) {
	ctx, cancel := context.WithTimeout(context.Background(), peerTimeout)
	defer cancel()
	for heard := time.Now(); ; {
		c.cfg.Heartbeat()
		other, err := c.exchange(ctx, c.state())
		if err == nil {
			heard = time.Now()
		}
		switch {
		case c.note(other), err == nil && (enough(other) || !other.GetBegun()):
			return
		case time.Since(heard) >= silentFor:
			c.cfg.Log.Warn("the other node is unreachable: stopping without it", "error", err)
			return
		case !timers.Sleep(ctx, exchangeEvery):
			c.cfg.Log.Warn("the other node hasn't stopped in time: stopping without it", "timeout", peerTimeout)
			return
		}
	}
}

// PeerServer serves the other data node.
type PeerServer struct {
	pb.UnimplementedShutdownPeerServer
	Coordinator *Coordinator
}

// Exchange joins the other node's shutdown.
func (s PeerServer) Exchange(_ context.Context, other *pb.ShutdownState) (*pb.ShutdownState, error) {
	s.Coordinator.begin(other)
	s.Coordinator.note(other)
	return s.Coordinator.state(), nil
}

// ControlServer serves shimctl until the node has stopped.
type ControlServer struct {
	pb.UnimplementedShutdownControlServer
	Coordinator *Coordinator
}

// Shutdown begins the shutdown on both nodes. It refuses if the other one would take over instead.
func (s ControlServer) Shutdown(ctx context.Context, r *pb.ShutdownRequest) (*pb.ShutdownResponse, error) {
	c := s.Coordinator
	switch ms := r.GetForMs(); {
	case c.HasBegun():
		return &pb.ShutdownResponse{}, nil
	case ms == 0:
		return nil, status.Error(codes.Aborted, "the node has started again in the meantime")
	case ms < MinDuration.Milliseconds() || ms > MaxDuration.Milliseconds():
		return nil, status.Errorf(codes.InvalidArgument, "the duration must be between %v and %v", MinDuration, MaxDuration)
	}
	own := &pb.ShutdownState{StartsInMs: r.GetForMs(), Operator: r.GetOperator()}
	_, _ = c.exchange(ctx, own) // on failure, the node is down, or learns of the shutdown in the next exchange
	c.begin(own)
	return &pb.ShutdownResponse{}, nil
}
