// Package transfer lets the target of a move ask the source for snapshots of its volumes. The two
// servers share one key in the datastore, and the files pass through the backup's destination.
// See ../DESIGN.md.
package transfer

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/k3s/k3sdata"
	"kineshim/volumes"
)

const (
	// Tag marks a move's snapshots. They are not backups, so no restore ever chooses one.
	Tag = "kineshim-move"

	// DefaultPoll adds little to a move's downtime.
	DefaultPoll = 200 * time.Millisecond
	// heartbeatEvery is how often a working source updates its answer.
	heartbeatEvery = 5 * time.Second
)

// errWithdrawn means that the key no longer has the request.
var errWithdrawn = fmt.Errorf("the move's request is gone: %w", volumes.ErrTakenOver)

// Volume is a claim and its directory on the source.
type Volume struct {
	volumes.Claim
	Path string `json:"path"`
}

// request is a stored format. The target creates and deletes it, and the source writes Answer.
type request struct {
	ID string `json:"id"`
	volumes.MoveAsker
	Volumes []Volume `json:"volumes"`
	// Final asks for snapshots from after the pods have stopped. Other snapshots may be inconsistent.
	Final  bool   `json:"final,omitempty"`
	Answer answer `json:"answer,omitzero"`
}

type answer struct {
	// Updates counts the source's writes, so that the target needs no clock to see that it is alive.
	Updates       int64 `json:"updates"`
	UploadedBytes int64 `json:"uploadedBytes,omitempty"`
	// Accepted means that the source has locked the claims, and has their recorded directories.
	Accepted bool `json:"accepted,omitempty"`
	// Snapshots are in the order of the volumes. A claim that has never had a directory has no ID.
	Snapshots []volumes.Backup `json:"snapshots,omitempty"`
	Error     string           `json:"error,omitempty"`
}

func (a answer) complete() bool { return a.Error != "" || len(a.Snapshots) > 0 }

// Key is the request key of one source.
type Key struct {
	KV     etcdserverpb.KVClient
	Source string
	// Poll is the time between reads while a server waits for the other one.
	Poll time.Duration
}

// parse returns the zero request for a missing key.
func parse(value []byte) (q request, _ error) {
	if value == nil {
		return q, nil
	}
	if err := json.Unmarshal(value, &q); err != nil {
		return q, fmt.Errorf("read a key below %s: %w", volumes.MovePrefix, err)
	}
	return q, nil
}

func (k Key) read(ctx context.Context) (request, error) {
	value, err := k3sdata.Value(ctx, k.KV, volumes.MovePrefix+k.Source)
	if err != nil {
		return request{}, err
	}
	return parse(value)
}

// update replaces the key's value if it still has the request with this ID.
func (k Key) update(ctx context.Context, id string, change func(request) ([]byte, error)) error {
	return k3sdata.Update(ctx, k.KV, volumes.MovePrefix+k.Source, func(old []byte) ([]byte, error) {
		q, err := parse(old)
		if err != nil {
			return nil, err
		}
		if q.ID != id {
			return nil, errWithdrawn
		}
		return change(q)
	})
}

// Cancel deletes a request that includes the claim. That releases the lock with which the source's
// job may be waiting for a move that has been killed.
func (k Key) Cancel(ctx context.Context, claim volumes.Claim) error {
	return k3sdata.Update(ctx, k.KV, volumes.MovePrefix+k.Source, func(old []byte) ([]byte, error) {
		q, err := parse(old)
		if slices.ContainsFunc(q.Volumes, func(v Volume) bool { return v.Claim == claim }) {
			return nil, nil
		}
		return old, err
	})
}

// Pending reports whether a request awaits the source's answer.
func (k Key) Pending(ctx context.Context) (bool, error) {
	q, err := k.read(ctx)
	return q.pending(), err
}

func (q request) pending() bool { return q.ID != "" && !q.Answer.complete() }

// LastAsked returns the time of the newest request to any server; the zero time if there is none.
// A move keeps its request until it ends, unless it is killed.
func LastAsked(ctx context.Context, kv etcdserverpb.KVClient) (last time.Time, _ error) {
	values, err := k3sdata.Values(ctx, kv, volumes.MovePrefix)
	if err != nil {
		return last, err
	}

	for _, value := range values {
		q, err := parse(value)
		if err != nil {
			return last, err
		}
		if q.Asked.After(last) {
			last = q.Asked
		}
	}
	return last, nil
}
