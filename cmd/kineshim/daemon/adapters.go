package daemon

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"kineshim/failover"
	"kineshim/failover/postgres"
	"kineshim/internal/record"
	"kineshim/kineshim"
	"kineshim/kineshim/kinetable"
	"kineshim/kineshim/native"
	pb "kineshim/proto"
	"kineshim/raftwitness"
)

// store adapts the Raft voter to the agent.
type store struct{ *raftwitness.Node }

func (s store) Propose(ctx context.Context, c record.Command) (failover.Outcome, error) {
	err := s.Node.Propose(ctx, c)
	switch {
	case err == nil:
		return failover.Done, nil
	case errors.Is(err, raftwitness.ErrUnknownOutcome):
		return failover.Unknown, err
	}
	return failover.NotDone, err
}

func (s store) Status() failover.RaftStatus {
	r := s.Node.Status()
	probes := make(map[string]failover.Probe, len(r.Probes))
	for name, p := range r.Probes {
		probes[name] = failover.Probe(p)
	}
	return failover.RaftStatus{
		Leader: r.Leader, Barrier: r.Barrier, Forfeited: r.Forfeited, LeaderName: r.LeaderName,
		Term: r.Term, CommitIndex: r.CommitIndex, LeaseLeft: r.LeaseLeft, Heard: r.Heard, Followed: r.Followed,
		Void: r.Void, Apart: r.Apart, Programs: r.Programs, Probes: probes,
	}
}

// engine adapts the endpoint's engine to the agent.
type engine struct {
	e       *kineshim.Endpoint
	replica *native.Replica // nil with kine's engine
	pg      *postgres.Server
	// socketDir and port locate PostgreSQL's socket.
	socketDir string
	port      int
	log       *slog.Logger
}

func (e engine) PrepareEngine(ctx context.Context) error {
	if e.replica == nil {
		return nil
	}
	return e.replica.Prepare(ctx)
}

func (e engine) AnnounceEngine() {
	if e.replica != nil {
		e.replica.Announce()
	}
}

func (e engine) StartEngine(ctx context.Context, s failover.Session) error {
	return e.e.StartEngine(ctx, kineshim.Session{
		Epoch: s.Epoch, Generation: s.Generation, Forced: s.Forced, SocketDir: e.socketDir, Port: e.port, DSN: e.pg.KineDSN, Log: e.log,
	})
}

func (e engine) ChangesOf(ctx context.Context, xids []uint32, each func(*pb.LostChange) error) error {
	table := kinetable.OpenReader(kinetable.Config{DSN: e.pg.KineDSN(e.socketDir), Log: e.log})
	defer table.Close()
	return table.AppendedBy(ctx, xids, func(r kinetable.HistoryRow) error {
		return each(&pb.LostChange{
			Key: []byte(r.Key), Value: r.Value, Revision: r.Revision, Lease: r.Lease, Created: r.Created, Deleted: r.Deleted,
		})
	})
}

func (e engine) WritesStalledFor() time.Duration { return e.e.WritesStalledFor() }
func (e engine) Drain(ctx context.Context)       { e.e.Drain(ctx) }
func (e engine) StopEngine()                     { e.e.StopEngine() }
func (e engine) UnknownOutcomes() uint64         { return e.e.UnknownOutcomes() }
func (e engine) EngineFailed() <-chan struct{}   { return e.e.EngineFailed() }
