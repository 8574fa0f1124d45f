package shutdown

import (
	"context"
	"errors"
	"time"

	"kineshim/internal/timers"
	pb "kineshim/proto"
)

const (
	// briefReplayBytes of WAL take less time to replay than the rest of a start.
	briefReplayBytes = 16 << 20
	// shortenTimeout limits how long a stop is delayed for the sake of the next start.
	shortenTimeout = 1500 * time.Millisecond
)

// Postgres is this node's server, in any role.
type Postgres interface {
	// Checkpoint writes all changes to the data files. On a standby, it writes a restartpoint.
	Checkpoint(context.Context) error
	// ReplayBytes returns how much WAL the next start would replay.
	ReplayBytes(context.Context) (int64, error)
}

// ShortenReplay leaves the next start little WAL to replay, if that is possible within shortenTimeout.
// A primary is only stopped by an immediate shutdown, and a standby's restartpoint can't be newer than the
// primary's last checkpoint.
//
// Call it on a primary only while it serves. Otherwise the checkpoint may be WAL that its successor lacks.
func (c *Coordinator) ShortenReplay(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, shortenTimeout)
	defer cancel()

	// A server that isn't running or doesn't respond has nothing to gain.
	if bytes, err := c.cfg.Postgres.ReplayBytes(ctx); err != nil || bytes <= briefReplayBytes {
		return
	}

	var err error
	if c.isPrimary() {
		err = c.cfg.Postgres.Checkpoint(ctx)
	} else {
		err = c.followCheckpoint(ctx)
	}
	if err != nil {
		c.cfg.Log.Info("stopping without a checkpoint: PostgreSQL's next start may take longer", "error", err)
	}
}

func (c *Coordinator) isPrimary() bool {
	rec, _ := c.cfg.Voter.Record()
	return rec.Primary == c.cfg.Self
}

// followCheckpoint has the primary write a checkpoint, and waits for the restartpoint here.
func (c *Coordinator) followCheckpoint(ctx context.Context) error {
	if _, err := c.cfg.Peer.Checkpoint(ctx, &pb.CheckpointRequest{}); err != nil {
		return err
	}

	for {
		if err := c.cfg.Postgres.Checkpoint(ctx); err != nil {
			return err
		}
		if bytes, err := c.cfg.Postgres.ReplayBytes(ctx); err != nil || bytes <= briefReplayBytes {
			return err
		}
		if !timers.Sleep(ctx, exchangeEvery) {
			return ctx.Err()
		}
	}
}

// Checkpoint serves a standby that is about to stop.
func (s PeerServer) Checkpoint(ctx context.Context, _ *pb.CheckpointRequest) (*pb.CheckpointResponse, error) {
	if !s.Coordinator.isPrimary() {
		return nil, errors.New("this node is not the primary")
	}
	return &pb.CheckpointResponse{}, s.Coordinator.cfg.Postgres.Checkpoint(ctx)
}
