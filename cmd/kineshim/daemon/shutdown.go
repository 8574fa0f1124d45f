package daemon

import (
	"context"
	"errors"
	"fmt"

	"kineshim/enroll"
	"kineshim/failover/control"
	"kineshim/failover/shutdown"
	"kineshim/node/controlapi"
	pb "kineshim/proto"
)

// newShutdown creates this node's part in shimctl shutdown.
func (n *node) newShutdown() *shutdown.Coordinator {
	return shutdown.New(shutdown.Config{
		Self: n.cfg.Name, Voter: n.raft, Peer: pb.NewShutdownPeerClient(n.peer),
		Postgres: n.pg, Pair: func() { control.PairForShutdown(n.agent.Node) },
		Heartbeat: n.systemd.Heartbeat, Log: n.log,
	})
}

// awaitStop waits for a reason to stop, and prepares for it. It returns the node's failure, if any.
func (n *node) awaitStop(ctx context.Context) error {
	select {
	case <-ctx.Done():
	case <-n.shutdown.Begun():
	}
	if !n.shutdown.HasBegun() {
		return n.shutDown(ctx)
	}
	n.stopping.Store(true)
	n.workloads.NoteClusterShutdown()
	n.shutdown.AwaitTurn()
	n.systemd.ExtendWatchdog(stopTimeout)
	n.group.Fail(nil) // cancels ctx, as a signal does
	if cause := context.Cause(ctx); !errors.Is(cause, context.Canceled) {
		return cause
	}
	return nil
}

// keepVoterForShutdown is a component that stops right after the agent.
func (n *node) keepVoterForShutdown(context.Context) (stop func() error, err error) {
	return func() error { n.shutdown.AgentStopped(); return nil }, nil
}

// stayDown keeps a node that shimctl shutdown has stopped down, and then asks for its restart.
func (n *node) stayDown(ctx context.Context, failure error) error {
	if ctx.Err() != nil {
		return failure
	}
	if failure != nil {
		n.log.Error("the node did not stop cleanly", "error", failure)
	}
	n.log.Warn("the node has stopped", "state", n.shutdown.Describe())
	n.systemd.Status(n.shutdown.Describe())
	ln, err := enroll.ListenControl(n.cfg.ControlSocket)
	if err != nil {
		n.log.Error("shimctl can't reach this node until it starts again", "error", err)
	} else {
		ln = controlapi.RefusePostgres(ln, n.log)
	}
	if n.shutdown.Hold(ctx, ln, failure); ctx.Err() != nil {
		return nil
	}
	return fmt.Errorf("%w: the time of shimctl shutdown is up", errRestartNode)
}
