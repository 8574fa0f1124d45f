// Package reapply compares the writes that a node has lost with the cluster's keys, and applies them
// again. It is a client of the etcd API, which the failover agent doesn't link.
package reapply

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"

	"kineshim/proto"
)

// State is how a lost change compares with the cluster; shimctl lost-writes list explains them.
type State string

const (
	Unknown   State = "unknown"
	Missing   State = "missing"
	Conflict  State = "conflict"
	Expired   State = "expired"
	Present   State = "present"
	Recovered State = "recovered"
)

// Set is what a node saved in one rejoin, reduced to the last change of each key.
type Set struct {
	ID            string    `json:"id"`
	Saved         time.Time `json:"saved"`
	Incomplete    string    `json:"incomplete,omitempty"`
	DataDirectory string    `json:"data_directory,omitempty"`
	Doubt         string    `json:"doubt,omitempty"`
	Keys          []*Key    `json:"keys"`

	byKey map[string]*Key
	// firstRevision is the revision of the first lost change. Whatever the cluster has at or above it
	// was written after the histories diverged.
	firstRevision int64
}

// Key is a key's last lost change.
type Key struct {
	Key []byte `json:"key"`
	// Change is "put" or "delete".
	Change   string `json:"change"`
	Value    []byte `json:"value,omitempty"`
	Revision int64  `json:"revision"`
	Lease    int64  `json:"lease,omitempty,string"`
	State    State  `json:"state"`

	// existed: the key existed when the histories diverged.
	existed, deleted bool
	// modRevision is the key's mod revision in the cluster at the last comparison; 0 if it doesn't
	// exist.
	modRevision int64
}

// Read returns the sets that a node has saved.
func Read(ctx context.Context, control proto.LostWritesControlClient) ([]*Set, error) {
	stream, err := control.Read(ctx, &proto.ReadLostWritesRequest{}, grpc.MaxCallRecvMsgSize(math.MaxInt32))
	if err != nil {
		return nil, err
	}
	sets := []*Set{}
	for {
		m, err := stream.Recv()
		switch s := m.GetSet(); {
		case errors.Is(err, io.EOF):
			return sets, nil
		case err != nil:
			return nil, err
		case s != nil:
			sets = append(sets, &Set{
				ID: s.Id, Saved: time.UnixMilli(s.SavedUnixMilli), Incomplete: s.Incomplete, DataDirectory: s.DataDirectory,
				Doubt: s.Doubt, Keys: []*Key{}, byKey: map[string]*Key{},
			})
		case m.GetChange() != nil && len(sets) > 0:
			sets[len(sets)-1].add(m.GetChange())
		}
	}
}

// Has reports whether a change of the key was lost.
func (s *Set) Has(key string) bool { return s.byKey[key] != nil }

// add records the next change, in revision order.
func (s *Set) add(c *proto.LostChange) {
	if len(s.Keys) == 0 {
		s.firstRevision = c.Revision
	}
	k := s.byKey[string(c.Key)]
	if k == nil {
		k = &Key{Key: c.Key, existed: c.Deleted || !c.Created, State: Unknown}
		s.byKey[string(c.Key)], s.Keys = k, append(s.Keys, k)
	}
	k.Change, k.Value, k.Revision, k.Lease, k.deleted = "put", c.Value, c.Revision, c.Lease, c.Deleted
	if c.Deleted {
		k.Change, k.Value, k.Lease = "delete", nil, 0
	}
}

// stateGiven compares the change with the key in the cluster, which is nil if it doesn't exist.
func (k *Key) stateGiven(current *mvccpb.KeyValue, firstRevision int64) State {
	switch {
	case current == nil && k.deleted, current != nil && !k.deleted && bytes.Equal(current.Value, k.Value):
		return Present
	case current == nil && !k.existed, current != nil && current.ModRevision < firstRevision:
		return Missing
	}
	return Conflict
}

// Compare sets the key's State from the cluster's current value.
func (s *Set) Compare(ctx context.Context, conn grpc.ClientConnInterface, k *Key) error {
	r, err := etcdserverpb.NewKVClient(conn).Range(ctx, &etcdserverpb.RangeRequest{Key: k.Key},
		grpc.MaxCallRecvMsgSize(math.MaxInt32))
	if err != nil {
		return err
	}
	var current *mvccpb.KeyValue
	if len(r.Kvs) > 0 {
		current = r.Kvs[0]
	}
	k.State, k.modRevision = k.stateGiven(current, s.firstRevision), current.GetModRevision()
	if k.State == Present || k.Lease == 0 {
		return nil
	}
	lease, err := etcdserverpb.NewLeaseClient(conn).LeaseTimeToLive(ctx, &etcdserverpb.LeaseTimeToLiveRequest{ID: k.Lease})
	if err == nil && lease.TTL < 0 {
		k.State = Expired
	}
	return err
}

// Recover applies the change if it is missing, or in conflict and overwrite is set. A key that is
// written between the comparison and the change is left alone, as a conflict.
func (s *Set) Recover(ctx context.Context, conn grpc.ClientConnInterface, k *Key, overwrite bool) error {
	if err := s.Compare(ctx, conn, k); err != nil {
		return err
	}
	if k.State != Missing && !(overwrite && k.State == Conflict) {
		return nil
	}
	change := &etcdserverpb.RequestOp{Request: &etcdserverpb.RequestOp_RequestPut{
		RequestPut: &etcdserverpb.PutRequest{Key: k.Key, Value: k.Value, Lease: k.Lease},
	}}
	if k.deleted {
		change.Request = &etcdserverpb.RequestOp_RequestDeleteRange{
			RequestDeleteRange: &etcdserverpb.DeleteRangeRequest{Key: k.Key},
		}
	}
	unchanged := &etcdserverpb.Compare{
		Key: k.Key, Target: etcdserverpb.Compare_MOD,
		TargetUnion: &etcdserverpb.Compare_ModRevision{ModRevision: k.modRevision},
	}
	r, err := etcdserverpb.NewKVClient(conn).Txn(ctx, &etcdserverpb.TxnRequest{
		Compare: []*etcdserverpb.Compare{unchanged}, Success: []*etcdserverpb.RequestOp{change},
	})
	if err != nil {
		return err
	}
	k.State = Conflict
	if r.Succeeded {
		k.State = Recovered
	}
	return nil
}
