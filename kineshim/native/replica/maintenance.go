package replica

import (
	"context"
	"errors"
	"fmt"
	"time"

	"kineshim/internal/fsutil"
	"kineshim/internal/timers"
	"kineshim/kineshim/engine"
	"kineshim/kineshim/kinetable"
	"kineshim/kineshim/native/diskspace"
	"kineshim/kineshim/native/keyspace"
	"kineshim/kineshim/native/maintenance"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	// maxHashes limits how often a hash restarts because a compaction has deleted rows that it
	// needed. Kubernetes compacts every five minutes.
	maxHashes = 5
	// replayTimeout is how long a hash waits until this node's PostgreSQL has replayed the rows
	// that the replica has. That usually takes milliseconds.
	replayTimeout, replayPoll = 2 * time.Second, 20 * time.Millisecond
)

// HashKV is Engine.HashKV for the keys in this node's PostgreSQL, once the replica has reached a
// revision. That shows whether both nodes have the same data.
func (r *Replica) HashKV(ctx context.Context, q *pb.HashKVRequest, atLeast int64) (*pb.HashKVResponse, error) {
	k, err := r.reach(ctx, atLeast)
	if err != nil {
		return nil, err
	}
	for range maxHashes {
		compacted, err := awaitReplay(ctx, k)
		if err != nil {
			return nil, notInReplica(ctx, err)
		}
		h, err := k.HashKV(ctx, q, compacted)
		if errors.Is(err, kinetable.ErrMissing) {
			err = r.explainMissing(ctx, k, compacted, err)
		}
		if !errors.Is(err, keyspace.ErrCompactedMeanwhile) {
			return h, notInReplica(ctx, err)
		}
	}
	return nil, fmt.Errorf("%w: %w", engine.ErrNotInReplica, keyspace.ErrCompactedMeanwhile)
}

// Hash is HashKV at the current revision.
func (r *Replica) Hash(ctx context.Context, atLeast int64) (*pb.HashResponse, error) {
	return maintenance.PlainHash(r.HashKV(ctx, &pb.HashKVRequest{}, atLeast))
}

// awaitReplay waits until the table has all rows of the replica, and returns the table's compacted
// revision.
func awaitReplay(ctx context.Context, k *keyspace.Keyspace) (compacted int64, err error) {
	bounded, cancel := context.WithTimeout(ctx, replayTimeout)
	defer cancel()
	for {
		table, last := k.Table(), k.CommittedID()
		_, _, compacted, err = table.HistoryPage(ctx, last, last, kinetable.Page{Rows: 1, Bytes: 1})
		behind := errors.Is(err, kinetable.ErrBehind) || err == nil && compacted > k.Committed()
		switch {
		case !behind && err != nil:
			return 0, table.Fail(ctx, err)
		case !behind:
			return compacted, nil
		case !timers.Sleep(bounded, replayPoll):
			return 0, fmt.Errorf("%w: it is not at the replica's revision", keyspace.ErrStandbyUnreadable)
		}
	}
}

// explainMissing returns ErrCompactedMeanwhile if a compaction after the given one may have deleted
// the row that a hash didn't find. Otherwise this node's PostgreSQL has lost it.
func (r *Replica) explainMissing(ctx context.Context, k *keyspace.Keyspace, compacted int64, missing error) error {
	now, err := awaitReplay(ctx, k)
	switch {
	case err != nil:
		return err
	case now > compacted:
		return keyspace.ErrCompactedMeanwhile
	}
	r.log.Error("this node's PostgreSQL lacks a row that the primary has", "error", missing)
	r.cfg.Engine.Suspect(missing)
	return status.Error(codes.DataLoss, "etcdserver: this member's data differs from the leader's: "+missing.Error())
}

// OwnStatus rewrites the primary's status to describe this node. If its PostgreSQL can't be read at
// the moment, for example because it is being rebuilt, the sizes are 0.
func (r *Replica) OwnStatus(ctx context.Context, s *pb.StatusResponse) {
	s.Version, s.StorageVersion, s.DowngradeInfo = maintenance.EtcdVersion, maintenance.StorageVersion, &pb.DowngradeInfo{}
	s.RaftIndex, s.RaftAppliedIndex, s.RaftTerm = r.cfg.Engine.Cluster.Raft()
	s.DbSize, s.DbSizeInUse, s.DbSizeQuota = 0, 0, 0
	if total, inUse, err := r.sizes.Read(ctx, r.table.Size); err == nil {
		s.DbSize, s.DbSizeInUse = total, inUse
		if disk, err := fsutil.SpaceOf(r.cfg.Engine.DataDir); r.cfg.Engine.DataDir != "" && err == nil {
			s.DbSizeQuota = max(total+disk.Free-diskspace.LowMark(disk.Total), 1)
		}
	}
	// Usually the replica has already caught up. If not, the revision shows how far it is behind.
	if _, err := r.reach(ctx, s.Header.GetRevision()); err != nil {
		if k := r.keys.Load(); k != nil && s.Header != nil {
			s.Header.Revision = min(s.Header.Revision, k.Committed())
		}
	}
}
