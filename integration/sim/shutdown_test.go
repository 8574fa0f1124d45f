package sim

import (
	"context"
	"errors"
	"time"

	"kineshim/failover/control"
	"kineshim/failover/shutdown"
	"kineshim/internal/timers"
	pb "kineshim/proto"

	"google.golang.org/grpc"
)

// This file runs shimctl shutdown with the real coordinators, in the order of the daemon.

// The cues of a node's steps in a shutdown.
const (
	cueBegun        = "shutdown begun"
	cueCheckpointed = "checkpoint written"
	cueTurn         = "turn to stop"
	cueAgentStopped = "agent stopped"
)

// clusterShutdown is one run of shimctl shutdown, with a as the primary.
type clusterShutdown struct {
	w *world
	// checkpointTakes is the duration of the primary's checkpoint. partsTake is how long the primary
	// needs to stop the parts that precede its agent.
	checkpointTakes, partsTake time.Duration

	coordinators map[*process]*shutdown.Coordinator
	// results has what shimctl would be told on each node that has stopped. world.mu guards it.
	results map[*machine]*pb.ShutdownResponse
}

// newShutdown returns a shutdown whose durations may still be changed.
func (w *world) newShutdown() *clusterShutdown {
	return &clusterShutdown{
		w: w, checkpointTakes: 50 * ms, partsTake: 5 * ms,
		coordinators: map[*process]*shutdown.Coordinator{}, results: map[*machine]*pb.ShutdownResponse{},
	}
}

// begin runs the command on the machines. The nodes stay stopped until a scenario starts them.
func (s *clusterShutdown) begin(on ...*machine) {
	for _, m := range s.w.machines[:2] {
		if p := m.process; p != nil {
			s.coordinators[p] = s.newCoordinator(p)
		}
	}
	for p, c := range s.coordinators {
		s.w.tasks.Go(func() { s.stopNode(p, c) })
	}

	for _, m := range on {
		s.w.say(faultLine, "shimctl shutdown on %s", m.name)
		m.command(0, func(ctx context.Context, p *process) bool {
			request := &pb.ShutdownRequest{ForMs: time.Hour.Milliseconds()}
			_, err := shutdown.ControlServer{Coordinator: s.coordinators[p]}.Shutdown(ctx, request)
			s.w.check.must(err == nil, "%s refuses to shut down: %v", m.name, err)
			return true
		})
	}
}

func (s *clusterShutdown) newCoordinator(p *process) *shutdown.Coordinator {
	return shutdown.New(shutdown.Config{
		Self: p.m.name, Voter: p.voter, Peer: shutdownLink{s, peerLink{from: p}}, Heartbeat: func() {}, Log: p.log,
		Postgres: checkpointer{s, p},
		Pair:     func() { control.PairForShutdown(p.agent.Node) },
	})
}

func (s *clusterShutdown) stopNode(p *process, c *shutdown.Coordinator) {
	select {
	case <-c.Begun():
		s.reach(p, cueBegun)
	case <-p.ctx.Done():
		return
	}

	c.AwaitTurn()
	s.reach(p, cueTurn)
	if p.m == s.w.a {
		timers.Sleep(p.ctx, s.partsTake)
	}

	p.stopAgent()
	<-p.agentDone
	s.reach(p, cueAgentStopped)
	c.AgentStopped()

	s.w.schedule(0, func() {
		if p.alive() {
			result := c.Result()
			s.w.say(p.m.name, "shutdown: %v", result)
			s.w.locked(func() { s.results[p.m] = result })
			p.m.kill(false)
		}
	})
}

// reach releases the faults that wait for a step.
func (s *clusterShutdown) reach(p *process, cue string) {
	if p.alive() {
		s.w.say(p.m.name, "%s", cue)
		s.w.locked(func() { s.w.cue(p.m, cue) })
	}
}

// endsWithin requires that both nodes stop in time, and then cuts all power.
func (s *clusterShutdown) endsWithin(d time.Duration) {
	w := s.w
	w.await("both have stopped", d, func() bool { return w.a.stopped() && w.b.stopped() })
	off(w.machines...)
}

// names requires that each node that has stopped says that this server must return; "" for neither.
func (s *clusterShutdown) names(want string) {
	s.w.require(len(s.results) > 0, "no node has finished the shutdown")
	for m, result := range s.results {
		got := result.GetMustReturn()
		s.w.require(got == want, "%s says that %q must return, want %q", m.name, got, want)
	}
}

// resumesWithWitness requires that the server serves with only the witness, and has lost no write.
func (m *machine) resumesWithWitness() {
	w := m.w
	on(m, w.w)
	m.takesOver(w.timing.RestartWait + 10*second)
	w.require(w.check.forced == 0, "an acknowledged write was lost")
}

// shutdownLink is the connection to the other node's coordinator.
type checkpointer struct {
	s *clusterShutdown
	p *process
}

func (c checkpointer) Checkpoint(ctx context.Context) error {
	timers.Sleep(ctx, c.s.checkpointTakes)
	c.s.reach(c.p, cueCheckpointed)
	return ctx.Err()
}

func (checkpointer) ReplayBytes(context.Context) (int64, error) { return 0, nil }

type shutdownLink struct {
	s    *clusterShutdown
	link peerLink
}

func (shutdownLink) Checkpoint(
	context.Context, *pb.CheckpointRequest, ...grpc.CallOption,
) (*pb.CheckpointResponse, error) {
	return nil, errors.ErrUnsupported // a shutdown of the cluster doesn't use it
}

func (l shutdownLink) Exchange(
	ctx context.Context, in *pb.ShutdownState, _ ...grpc.CallOption,
) (*pb.ShutdownState, error) {
	return call(ctx, l.link, func(to *process, _ control.PeerServer) (*pb.ShutdownState, error) {
		c := l.s.coordinators[to]
		if c == nil { // it has started since
			return nil, errReset
		}
		return shutdown.PeerServer{Coordinator: c}.Exchange(ctx, in)
	})
}
