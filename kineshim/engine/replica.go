package engine

import (
	"context"
	"errors"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
)

// ErrNotInReplica means that a Replica can't serve a request, because it is still loading or lacks
// the data. The primary can.
var ErrNotInReplica = errors.New("this node's replica cannot serve the request")

// Replica holds the keys in this node's memory, across all role changes. Its methods may be called
// from any goroutine and without the gate: its data is durable, but may be stale.
type Replica interface {
	// Range reads once the replica has reached revision atLeast; 0 doesn't wait.
	Range(ctx context.Context, r *etcdserverpb.RangeRequest, atLeast int64) (*etcdserverpb.RangeResponse, error)
	// Txn does the same for a read-only transaction. It returns ErrNotInReplica for any other.
	Txn(ctx context.Context, r *etcdserverpb.TxnRequest, atLeast int64) (*etcdserverpb.TxnResponse, error)
	// HashKV and Hash hash this node's own database, once it has reached revision atLeast.
	HashKV(ctx context.Context, r *etcdserverpb.HashKVRequest, atLeast int64) (*etcdserverpb.HashKVResponse, error)
	Hash(ctx context.Context, atLeast int64) (*etcdserverpb.HashResponse, error)
	// OwnStatus overwrites the per-member fields of the primary's status with this node's: versions,
	// sizes and the Raft log.
	OwnStatus(ctx context.Context, primary *etcdserverpb.StatusResponse)
	// Watch serves a stream until it closes, across all role changes. If the replica isn't loaded
	// yet, it returns ErrNotInReplica without receiving from s.
	Watch(s etcdserverpb.Watch_WatchServer) error
	// Permit is AccessEngine.Permit with the replica's users and permissions, once they have reached
	// at; the zero AccessPoint doesn't wait. It returns ErrNotInReplica if they don't catch up.
	Permit(ctx context.Context, request any, at AccessPoint) error
	// Guarded reports whether access control is enabled, as far as the replica knows.
	Guarded() bool
	// Source returns the ID of the last engine that has vouched for the replica's history; 0 if none has.
	Source() int64
	// Position returns the replica's newest row ID, or 0 if it isn't loaded.
	Position() int64
	// Compacted returns the replica's compacted revision; ok is false if it isn't loaded.
	Compacted() (revision int64, ok bool)
}

// AccessPoint is what the primary reports about its access control.
type AccessPoint struct {
	// Version is the version of the newest durable change.
	Version uint64
	// Clock is how far the primary's clock is ahead of this node's. Tokens expire by the primary's
	// clock.
	Clock time.Duration
}
