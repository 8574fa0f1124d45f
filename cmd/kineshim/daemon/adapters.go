package daemon

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"kineshim/failover/datanode"
	"kineshim/failover/state"
	"kineshim/internal/damage"
	"kineshim/internal/process/memory"
	"kineshim/kineshim"
	"kineshim/kineshim/engine"
	"kineshim/kineshim/kinetable"
	"kineshim/kineshim/native/replica"
	"kineshim/postgres"
	"kineshim/postgres/pgserver"
	"kineshim/postgres/pgsession"
	pb "kineshim/proto"
)

// agentEngine adapts the endpoint's engine to the agent.
type agentEngine struct {
	e       *kineshim.Endpoint
	replica *replica.Replica // nil with kine's engine
	pg      *pgserver.Server
	// socketDir and port locate PostgreSQL's socket.
	socketDir string
	port      int
	log       *slog.Logger
}

func (e agentEngine) PrepareEngine(ctx context.Context) error {
	if e.replica == nil {
		return nil
	}
	return e.replica.Prepare(ctx)
}

func (e agentEngine) AnnounceEngine() {
	if e.replica != nil {
		e.replica.Announce()
	}
}

func (e agentEngine) StartEngine(ctx context.Context, s datanode.Session) error {
	return e.e.StartEngine(ctx, engine.Session{
		Epoch: s.Epoch, Generation: s.Generation, Forced: s.Forced, SocketDir: e.socketDir,
		Port: e.port, DSN: e.pg.KineDSN, Log: e.log,
	})
}

func (e agentEngine) ChangesOf(ctx context.Context, xids []uint32, each func(*pb.LostChange) error) error {
	table := kinetable.OpenReader(kinetable.Config{DSN: e.pg.KineDSN(e.socketDir), Log: e.log})
	defer table.Close()
	return table.AppendedBy(ctx, xids, func(r kinetable.HistoryRow) error {
		return each(&pb.LostChange{
			Key: []byte(r.Key), Value: r.Value, Revision: r.Revision, Lease: r.Lease, Created: r.Created, Deleted: r.Deleted,
		})
	})
}

func (e agentEngine) WritesStalledFor() time.Duration { return e.e.WritesStalledFor() }
func (e agentEngine) CommittedRevision() int64        { return e.e.CommittedRevision() }
func (e agentEngine) Drain(ctx context.Context)       { e.e.Drain(ctx) }
func (e agentEngine) StopEngine()                     { e.e.StopEngine() }
func (e agentEngine) UnknownOutcomes() uint64         { return e.e.UnknownOutcomes() }
func (e agentEngine) EngineFailed() <-chan struct{}   { return e.e.EngineFailed() }

func (e agentEngine) CheckTable(ctx context.Context, existed bool) error {
	if e.replica == nil {
		return nil
	}
	return e.replica.Check(ctx, existed)
}

func (e agentEngine) RecheckTable(ctx context.Context, check damage.Check, hadDigests bool) error {
	if e.replica == nil {
		return errors.ErrUnsupported
	}
	return e.replica.Recheck(ctx, check, hadDigests)
}

func (e agentEngine) ScrubTable(ctx context.Context, pace damage.Pace, progress damage.Progress) (bool, error) {
	if e.replica == nil {
		return false, nil
	}
	defer memory.Paced()()
	return e.replica.Scrub(ctx, pace, progress)
}

func (e agentEngine) TableExtent(ctx context.Context) (state.Extent, error) {
	if e.replica == nil {
		return state.Extent{}, errors.ErrUnsupported
	}
	extent, err := e.replica.Extent(ctx)
	return state.Extent(extent), err
}

func (e agentEngine) SalvageTable(ctx context.Context) error {
	conn, err := e.pg.Process.Connect(ctx, postgres.Database, "on")
	if err != nil {
		return err
	}
	defer pgsession.CloseSession(conn)
	return kinetable.Salvage(ctx, conn)
}

func (e agentEngine) ReindexTable(ctx context.Context) error {
	conn, err := e.pg.Process.Connect(ctx, postgres.Database, "on")
	if err != nil {
		return err
	}
	defer pgsession.CloseSession(conn)
	return kinetable.RebuildIndexes(ctx, conn)
}

func (e agentEngine) ReplicaLoaded() bool { return e.replica == nil || e.replica.Loaded() }

func (e agentEngine) DropReplica() {
	if e.replica != nil {
		e.replica.Drop()
	}
}
